"""Start or adopt the Suricata that runs in the antrea-suricata Pod (see ``runner``)."""

from __future__ import annotations

import asyncio
import hashlib
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import msgspec

from agent.core.suricata import process, settings
from agent.core.suricata.process import PATIENCE, Suricata, SuricataError
from agent.features.layer7.runner import POLL, SOCKET, StartRequest
from agent.host.agent_lock import try_lock
from runtime import log
from runtime.timeouts import wait_for

logger = log.get(__name__)

RESTART_TIMEOUT = 30.0  # seconds to wait for a runner that has stopped
_CHECK_POD = "check this Node's antrea-suricata Pod"


class RemoteSuricata:
    """The agent's client for the runner. Methods raise SuricataError and OSError."""

    def __init__(self, directory: Path, logs: Path, cni_socket: Path, mtu: int) -> None:
        self._directory = directory
        self._logs = logs
        self._socket = directory.parent / SOCKET
        self._request = StartRequest(str(directory.absolute()), str(logs.absolute()), str(cni_socket))
        self._mtu = mtu
        self._fingerprint_file = directory / "fingerprint"

    async def claim(self) -> None:
        """Hold the lock that shows the runner that this agent updates the rules, until the agent exits."""
        while True:
            with suppress(OSError):  # a full disk, on which no runner can start either
                self._socket.parent.mkdir(mode=0o700, exist_ok=True)
                if try_lock(self._socket.parent) is not None:
                    return
            await asyncio.sleep(POLL / 5)

    async def is_adoptable(self) -> bool:
        """Return whether the runner has a responding Suricata with this agent's settings and scripts."""
        with suppress(SuricataError, OSError):
            if await asyncio.to_thread(lambda: self._fingerprint_file.read_bytes() == self._fingerprint()):
                async with process.attached(self._directory):
                    return True
        return False

    async def start(self, tenants: dict[int, str]) -> bool:
        """Start a new Suricata with these tenants. Return False if this Node has no runner."""
        if (connection := await self._connect()) is None:
            return False
        reader, writer = connection
        with closing(writer):
            await asyncio.to_thread(self._write_configuration, tenants)
            response = b""
            with suppress(TimeoutError, ConnectionError):
                if not writer.is_closing():
                    writer.write(msgspec.json.encode(self._request) + b"\n")
                    response = await wait_for(reader.readline(), 2 * PATIENCE)
        if response != b"\n":
            reason = response.decode(errors="replace").strip() or "Suricata was not started"
            raise SuricataError(f"{reason}; {_CHECK_POD}")
        return True

    @asynccontextmanager
    async def attached(self) -> AsyncIterator[Suricata]:
        """Connect to Suricata. An error stops it, because its rules would go stale. Cancellation does not."""
        try:
            async with process.attached(self._directory) as suricata:
                await asyncio.to_thread(suricata.read_tenants)
                yield suricata
        except Exception:
            await self.stop()
            raise

    async def stop(self) -> None:
        """Remove Suricata's directory. It accepts no more requests, and the runner then kills it."""
        await asyncio.to_thread(shutil.rmtree, self._directory, ignore_errors=True)

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter] | None:
        if not self._socket.exists():
            return None
        with suppress(TimeoutError):
            async with asyncio.timeout(RESTART_TIMEOUT):
                while True:
                    with suppress(FileNotFoundError, ConnectionRefusedError):
                        return await asyncio.open_unix_connection(str(self._socket))
                    await asyncio.sleep(POLL)
        logger.warning("Nothing listens on %s, so the agent runs Suricata: %s", self._socket, _CHECK_POD)
        self._socket.unlink(missing_ok=True)
        return None

    def _write_configuration(self, tenants: dict[int, str]) -> None:
        process.write_configuration(self._directory, self._logs, tenants)
        self._fingerprint_file.write_bytes(self._fingerprint())

    def _fingerprint(self) -> bytes:
        """Return a hash of everything that Suricata and the runner read only at startup."""
        inputs = (process.static_files(), settings.main("", {}), self._request, self._mtu)
        return hashlib.sha256(msgspec.json.encode(inputs)).hexdigest().encode()

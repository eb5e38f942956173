"""Hold a standby's copies of NAT state, and store them in a file so that they outlive the agent."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Literal

from msgspec import Struct, msgpack

from agent.features.egress.handover.protocol import COPY_INTERVAL, Binding
from agent.features.egress.memberlist.messages import UNREADABLE
from runtime import log
from runtime.files import replace_file
from runtime.health import Severity
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

MAX_AGE = 300.0  # seconds; an older copy may name Pod IPs that have been reused


class _Copy(Struct):
    received: float  # by the monotonic clock, which all processes of a Node share
    bindings: bytes  # kept encoded, which takes a fraction of the memory


class _File(Struct):
    version: Literal[1]
    copies: dict[bytes, _Copy]


class Copies:
    """The latest connections by packed Egress IP. A file that cannot be read counts as empty."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._copies = self._load()
        self._writer = ReconcileLoop(
            "egress-copies",
            self.save,
            expected=(OSError,),
            cooldown=COPY_INTERVAL,
            at_start=False,
            severity=Severity.WARNING,
        )

    def put(self, ip: bytes, bindings: Sequence[Binding]) -> None:
        if bindings:
            self._copies[ip] = _Copy(time.monotonic(), msgpack.encode(bindings))
            self._writer.trigger()
        else:
            self._remove(ip)

    def get(self, ip: bytes) -> list[Binding]:
        """Return an IP's connections, unless its copy is too old."""
        copy = self._copies.get(ip)
        if copy is None or not 0 <= time.monotonic() - copy.received < MAX_AGE:
            return []
        return msgpack.decode(copy.bindings, type=list[Binding])

    def take(self, ip: bytes) -> list[Binding]:
        """Like ``get``, but also remove the copy."""
        bindings = self.get(ip)
        self._remove(ip)
        return bindings

    def retain(self, ips: Collection[bytes]) -> None:
        for ip in self._copies.keys() - ips:
            self._remove(ip)

    async def run(self) -> None:
        """Save changes until cancelled."""
        await self._writer.run()

    async def save(self) -> None:
        await asyncio.to_thread(replace_file, self._path, msgpack.encode(_File(1, self._copies)), 0o600)

    def _remove(self, ip: bytes) -> None:
        if self._copies.pop(ip, None) is not None:
            self._writer.trigger()

    def _load(self) -> dict[bytes, _Copy]:
        try:
            copies = msgpack.decode(self._path.read_bytes(), type=_File).copies
            for copy in copies.values():
                msgpack.decode(copy.bindings, type=list[Binding])
        except FileNotFoundError:
            return {}
        except (OSError, *UNREADABLE) as error:
            logger.warning("Failed to read %s, fetching the Egress connections again: %s", self._path, error)
            return {}
        return copies

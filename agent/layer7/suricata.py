"""One process of Suricata's, from its start to its end, and its command socket.

It parses what pods send, so it runs as nobody with the capabilities for its links alone. It ends with the
agent, however that ends.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
from asyncio.subprocess import DEVNULL, PIPE, STDOUT, Process
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from agent.layer7 import OUTLET, settings
from agent.layer7.signatures import NOTHING
from runtime import log

logger = log.get(__name__)

PATIENCE = 60.0  # seconds for its start, and for each answer
NOBODY = 65534
_CAPABILITIES = "-all,+net_raw,+net_admin"
_UNPRIVILEGED = (
    "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--no-new-privs",
    f"--inh-caps={_CAPABILITIES}", f"--ambient-caps={_CAPABILITIES}", "--pdeathsig=KILL",
)  # fmt: skip
_REMEDY = "install Suricata 7 beside the agent (Debian 12 has it in bookworm-backports)"


class SuricataError(Exception):
    """The text is the end of a sentence in a policy's status."""


class Refusal(SuricataError):
    """It has answered a command with no."""


async def find() -> str:
    """The executable. Raises SuricataError and OSError."""
    path = shutil.which("suricata")
    if path is None:
        raise SuricataError(f"Suricata is not installed; {_REMEDY}")
    async with _process(path, "-V") as process, asyncio.timeout(PATIENCE):
        said, _ = await process.communicate()
    version = re.search(r"version ((\d+)\S*)", said.decode(errors="replace"))
    if version is None or int(version[2]) < 7:  # earlier ones let through what they cannot follow
        raise SuricataError(f"{path} has the version {version[1] if version else 'unknown'}; {_REMEDY}")
    return path


class Suricata:
    """Made by ``running``. Its methods raise SuricataError and OSError."""

    def __init__(self, directory: Path, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._directory = directory
        self._reader, self._writer = reader, writer
        self.tenants: dict[int, str] = {}  # the signatures in force, by VLAN id

    async def load(self, vlan: int, signatures: str) -> None:
        name = await asyncio.to_thread(_write_tenant, self._directory, vlan, signatures)
        if vlan in self.tenants:
            await self.command("reload-tenant", id=vlan, filename=name)
        else:
            await self.command("register-tenant", id=vlan, filename=name)
            await self.command("register-tenant-handler", id=vlan, htype="vlan", hargs=vlan)
        self.tenants[vlan] = signatures

    async def unload(self, vlan: int) -> None:
        del self.tenants[vlan]
        await self.command("unregister-tenant-handler", id=vlan, htype="vlan", hargs=vlan)
        await self.command("unregister-tenant", id=vlan)
        for name in _files(vlan):
            (self._directory / name).unlink(missing_ok=True)

    async def command(self, name: str, **arguments: object) -> Any:
        return await self.ask({"command": name, "arguments": arguments})

    async def ask(self, message: dict[str, object]) -> Any:
        try:
            if self._writer.is_closing():
                raise ConnectionResetError
            self._writer.write(json.dumps(message).encode() + b"\n")
            async with asyncio.timeout(PATIENCE):
                answer = json.loads(await self._reader.readline())
        except TimeoutError:
            raise SuricataError(f"Suricata has not answered for {PATIENCE:g} s") from None
        except (ConnectionError, ValueError):
            raise SuricataError("Suricata has ended and is started again; see the agent's log") from None
        if answer.get("return") != "OK":
            raise Refusal(f"Suricata refuses it ({answer.get('message')}); see the agent's log")
        return answer.get("message")


@asynccontextmanager
async def running(
    executable: str, directory: Path, logs: Path, tenants: dict[int, str]
) -> AsyncIterator[Suricata]:
    """``tenants``: those that it starts with, which is much quicker than loading each.

    Raises SuricataError and OSError."""
    await asyncio.to_thread(_furnish, directory, logs, tenants)
    async with started(executable, directory, logs, "--reject-dev", OUTLET) as suricata:
        suricata.tenants.update(tenants)
        yield suricata


@asynccontextmanager
async def started(executable: str, directory: Path, logs: Path, *more: str) -> AsyncIterator[Suricata]:
    """In a directory that ``furnish`` has made. Raises SuricataError and OSError."""
    async with AsyncExitStack() as stack:
        home, events = (_opened(stack, path) for path in (directory, logs))
        options = ("-c", "suricata.yaml", "-l", f"/proc/self/fd/{events}", *more)
        process = await stack.enter_async_context(
            _process(*_UNPRIVILEGED, executable, *options, "--af-packet", cwd=directory, keep=(events,))
        )
        relay = asyncio.create_task(_relay(process), name="suricata-output")
        stack.callback(relay.cancel)
        # By the descriptor: the path of a socket has at most 107 bytes.
        reader, writer = await _connect(f"/proc/self/fd/{home}/{settings.SOCKET}", relay)
        stack.callback(writer.close)
        suricata = Suricata(directory, reader, writer)
        await suricata.ask({"version": "0.2"})
        logger.info("Suricata runs as process %d", process.pid)
        yield suricata


@asynccontextmanager
async def _process(*argv: str, cwd: Path | None = None, keep: tuple[int, ...] = ()) -> AsyncIterator[Process]:
    process = await asyncio.create_subprocess_exec(
        *argv, cwd=cwd, pass_fds=keep, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT
    )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()


async def _relay(process: Process) -> str:
    """Its errors go into the agent's log. Returns the last one at its end."""
    assert process.stdout is not None
    last = "it has not said why"
    async for line in process.stdout:
        last = line.decode(errors="replace").strip()[:300]
        (logger.info if last.startswith("Info") else logger.warning)("Suricata: %s", last)
    return last


async def _connect(path: str, relay: asyncio.Task[str]) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    with suppress(TimeoutError):
        async with asyncio.timeout(PATIENCE):
            while not relay.done():
                with suppress(FileNotFoundError, ConnectionRefusedError):
                    return await asyncio.open_unix_connection(path)
                await asyncio.sleep(0.05)
            raise SuricataError(f"Suricata does not start: {relay.result()}")
    raise SuricataError(f"Suricata has not started within {PATIENCE:g} s")


def _opened(stack: AsyncExitStack, directory: Path) -> int:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    stack.callback(os.close, descriptor)
    return descriptor


def _files(vlan: int) -> tuple[str, str]:
    return f"antrea-l7-networkpolicy-{vlan}.rules", f"antrea-tenant-{vlan}.yaml"


def furnish(directory: Path, logs: Path, files: dict[str, str]) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    for writable in ((directory / settings.SOCKET).parent, logs):
        writable.mkdir(mode=0o750, parents=True, exist_ok=True)
        os.chown(writable, NOBODY, -1)
    directory.chmod(0o755)
    _write(directory, files)


def _furnish(directory: Path, logs: Path, tenants: dict[int, str]) -> None:
    furnish(directory, logs, {"default.rules": NOTHING})
    names = {vlan: _write_tenant(directory, vlan, signatures) for vlan, signatures in tenants.items()}
    _write(directory, {"suricata.yaml": settings.main("default.rules", names)})


def _write_tenant(directory: Path, vlan: int, signatures: str) -> str:
    rules, name = _files(vlan)
    _write(directory, {rules: signatures, name: settings.tenant(rules)})
    return name


def _write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).write_text(text)
        (directory / name).chmod(0o644)

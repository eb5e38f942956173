"""Manage a Suricata process and its command socket.

Suricata parses untrusted traffic, so it runs as the user ``nobody`` with only network capabilities. It is
killed when its parent (the agent or antrea-suricata) exits for any reason.
"""

from __future__ import annotations

import asyncio
import functools
import json
import os
import re
import shutil
from asyncio.subprocess import DEVNULL, PIPE, STDOUT, Process
from collections.abc import AsyncIterator, Container
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from agent.core.suricata import OUTLET, settings
from agent.core.suricata.signatures import (
    DECLARATIONS,
    NOTHING,
    for_tenant,
    from_tenant,
    needs_reload,
    without_rule,
)
from runtime import log
from runtime.files import replace_file

logger = log.get(__name__)

PATIENCE = 60.0  # timeout in seconds for startup and for each command
PATCHED = (8, 0, 9)  # older releases have known vulnerabilities
NOBODY = 65534
# The counters are enabled here, because an agent restarts a Suricata whose configuration file differs.
INLINE_OPTIONS = ("--reject-dev", OUTLET, "--set", "stats.enabled=yes", "--set", "stats.interval=2")
_MAX_RESPONSE = 4 << 20  # bytes; the counters grow with the number of tenants
_CAPABILITIES = "-all,+net_raw,+net_admin"
_UNPRIVILEGED = (
    "setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups", "--no-new-privs",
    f"--inh-caps={_CAPABILITIES}", f"--ambient-caps={_CAPABILITIES}", "--pdeathsig=KILL",
)  # fmt: skip
_LIMITED = ("prlimit", f"--data={settings.MAX_MEMORY}")
_NOTICES = ("--set", "logging.default-log-level=notice")  # for the line "Engine started."
_SCRIPTS = Path(__file__).with_name("lua")
_SEE_LOG = "see the log of antrea-suricata or the agent"
_REMEDY = "install Suricata 8, which the antrea-py image has, or Suricata 7 with LuaJIT"


class SuricataError(Exception):
    """A Suricata failure. The message is appended to the error in a policy's status."""


class Refusal(SuricataError):
    """Suricata rejected a command."""


class WriteError(SuricataError):
    """The files of one Suricata tenant (a layer 7 rule) cannot be written.

    That tenant accepts no connection. The others are unaffected.
    """


async def find() -> str:
    """Return the path of Suricata 7 or later. Raises SuricataError and OSError."""
    path, version = await _find()
    _warn_if_outdated(version)
    return path


async def installed_version() -> str:
    """Return the version of the Suricata that ``find`` returns. Raises SuricataError and OSError."""
    return (await _find())[1]


async def _find() -> tuple[str, str]:
    path = shutil.which("suricata")
    if path is None:
        raise SuricataError(f"Suricata is not installed; {_REMEDY}")
    async with _process(path, "-V") as process, asyncio.timeout(PATIENCE):
        said, _ = await process.communicate()
    version = re.search(r"version ((\d+)\S*)", said.decode(errors="replace"))
    if version is None or int(version[2]) < 7:  # older versions pass traffic they cannot parse
        raise SuricataError(f"{path} has the version {version[1] if version else 'unknown'}; {_REMEDY}")
    return path, version[1]


@functools.cache  # once for each version
def _warn_if_outdated(version: str) -> None:
    if tuple(map(int, re.findall(r"\d+", version))) < PATCHED:
        logger.warning(
            "Suricata %s lacks security fixes: upgrade to %s or later. See docs/tasks/layer7.md.",
            version,
            ".".join(map(str, PATCHED)),
        )


async def check_scripting(executable: str) -> None:
    """Raise SuricataError unless this build can run the scripts in ``lua/``. Suricata 8 always has Lua."""
    build = await _build_info(executable)
    if b"Suricata version 7." in build and b"HAVE_LUAJIT" not in build:
        raise SuricataError(f"{executable} was built without LuaJIT; {_REMEDY}")


async def is_too_new(executable: str, directory: Path) -> bool:
    """Return whether the directory has the scripts of release 0.2.0, and this build lacks their LuaJIT."""
    names = await asyncio.to_thread(os.listdir, directory)
    return "engine.lua" not in names and b"HAVE_LUAJIT" not in await _build_info(executable)


async def _build_info(executable: str) -> bytes:
    async with _process(executable, "--build-info") as process, asyncio.timeout(PATIENCE):
        return (await process.communicate())[0]


class Suricata:
    """A client for the command socket. Methods raise SuricataError and OSError."""

    def __init__(self, directory: Path, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._directory = directory
        self._reader, self._writer = reader, writer
        self.tenants: dict[int, str] = {}  # the loaded signatures, by VLAN ID
        self._uncertain: set[int] = set()  # tenants that the previous agent may have changed only in part

    def has_exited(self) -> bool:
        return self._reader.at_eof()

    def read_tenants(self) -> None:
        """Restore ``tenants`` from the files of a running Suricata. Blocks."""
        for vlan in _stored_vlans(self._directory):
            rules = self._directory / _files(vlan)[0]
            if rules.exists() and not self._pending(vlan).exists():
                self.tenants[vlan] = from_tenant(rules.read_text(errors="replace"), vlan)
            else:
                self.tenants[vlan] = NOTHING  # differs from every rule, so the tenant is loaded again
                self._uncertain.add(vlan)

    def _pending(self, vlan: int) -> Path:
        """Return the file that exists while Suricata may not have the signatures in the tenant's files."""
        return self._directory / f"antrea-tenant-{vlan}.pending"

    async def load(self, vlan: int, signatures: str) -> None:
        changed = needs_reload(self.tenants.get(vlan, ""), signatures)
        try:
            if changed or vlan in self._uncertain:
                self._pending(vlan).touch()
            name = await asyncio.to_thread(_write_tenant, self._directory, vlan, signatures)
        except OSError as error:
            # The scripts treat a missing file as a deleted rule, and removing one needs no free space.
            (self._directory / _files(vlan)[0]).unlink(missing_ok=True)
            if vlan in self.tenants:
                self.tenants[vlan] = without_rule(self.tenants[vlan])
            raise WriteError(f"its files cannot be written to {self._directory}: {error.strerror}") from error
        if vlan not in self.tenants:
            await self.command("register-tenant", id=vlan, filename=name)
            await self.command("register-tenant-handler", id=vlan, htype="vlan", hargs=vlan)
        elif vlan in self._uncertain:
            await self._repair(vlan, name)
        elif changed:
            await self.command("reload-tenant", id=vlan, filename=name)
        self._pending(vlan).unlink(missing_ok=True)
        self.tenants[vlan] = signatures

    async def _repair(self, vlan: int, name: str) -> None:
        """Load a tenant that may or may not be registered. Suricata has no command that lists them."""
        try:
            await self.command("reload-tenant", id=vlan, filename=name)
        except Refusal:
            await self.command("register-tenant", id=vlan, filename=name)
        with suppress(Refusal):  # it has the handler already
            await self.command("register-tenant-handler", id=vlan, htype="vlan", hargs=vlan)
        self._uncertain.remove(vlan)

    async def unload(self, vlan: int) -> None:
        del self.tenants[vlan]
        self._uncertain.discard(vlan)
        rules, name = _files(vlan)
        (self._directory / rules).unlink(missing_ok=True)  # first, for ``read_tenants``
        await self.command("unregister-tenant-handler", id=vlan, htype="vlan", hargs=vlan)
        await self.command("unregister-tenant", id=vlan)
        for path in (self._directory / name, self._pending(vlan)):
            path.unlink(missing_ok=True)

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
            raise SuricataError(f"Suricata has ended and is started again; {_SEE_LOG}") from None
        if answer.get("return") != "OK":
            raise Refusal(f"Suricata refuses it ({answer.get('message')}); {_SEE_LOG}")
        return answer.get("message")


@asynccontextmanager
async def running(
    executable: str, directory: Path, logs: Path, tenants: dict[int, str]
) -> AsyncIterator[Suricata]:
    """Run an enforcing Suricata with ``tenants`` preloaded, which is much faster than loading each one.
    Raises SuricataError and OSError.
    """
    await check_scripting(executable)
    await asyncio.to_thread(write_configuration, directory, logs, tenants)
    async with started(executable, directory, logs, *INLINE_OPTIONS) as suricata:
        suricata.tenants.update(tenants)
        yield suricata


@asynccontextmanager
async def started(executable: str, directory: Path, logs: Path, *more: str) -> AsyncIterator[Suricata]:
    """Run Suricata in a working directory that ``furnish`` has prepared. Raises SuricataError and OSError."""
    async with AsyncExitStack() as stack:
        home, events = (_opened(stack, path) for path in (directory, logs))
        options = ("-c", "suricata.yaml", "-l", f"/proc/self/fd/{events}", *more, *_NOTICES, "--af-packet")
        process = await stack.enter_async_context(
            _process(*_LIMITED, *_UNPRIVILEGED, executable, *options, cwd=directory, keep=(events,))
        )
        ready = asyncio.Event()
        relay = asyncio.create_task(_relay(process, ready), name="suricata-output")
        stack.callback(relay.cancel)
        # Connect through the descriptor, because a socket path is limited to 107 bytes.
        reader, writer = await _connect(f"/proc/self/fd/{home}/{settings.SOCKET}", relay, ready)
        stack.callback(writer.close)
        suricata = Suricata(directory, reader, writer)
        await suricata.ask({"version": "0.2"})
        logger.info("Suricata runs as process %d", process.pid)
        yield suricata


@asynccontextmanager
async def attached(directory: Path) -> AsyncIterator[Suricata]:
    """Connect to a Suricata that another process runs. Raises SuricataError and OSError."""
    async with AsyncExitStack() as stack:
        home = _opened(stack, directory)
        reader, writer = await asyncio.open_unix_connection(
            f"/proc/self/fd/{home}/{settings.SOCKET}", limit=_MAX_RESPONSE
        )
        stack.callback(writer.close)
        suricata = Suricata(directory, reader, writer)
        await suricata.ask({"version": "0.2"})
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


async def _relay(process: Process, ready: asyncio.Event) -> str:
    """Copy Suricata's output to this process's log until it exits. Return the last error."""
    assert process.stdout is not None
    last = "it has not said why"
    async for line in process.stdout:
        text = line.decode(errors="replace").strip()[:300]
        if text.endswith("Engine started."):
            ready.set()
        if text.startswith(("i:", "W:", "Info", "Notice", "Warning")):  # it warns about unused features
            logger.debug("Suricata: %s", text)
        else:
            logger.warning("Suricata: %s", last := text)
    return last


async def _connect(
    path: str, relay: asyncio.Task[str], ready: asyncio.Event
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    with suppress(TimeoutError):
        async with asyncio.timeout(PATIENCE):
            while not relay.done():
                # Suricata 8 listens before its workers run, and deadlocks if it is given a tenant then.
                if ready.is_set():
                    with suppress(FileNotFoundError, ConnectionRefusedError):
                        return await asyncio.open_unix_connection(path, limit=_MAX_RESPONSE)
                await asyncio.sleep(0.05)
            raise SuricataError(f"Suricata does not start: {relay.result()}")
    raise SuricataError(f"Suricata has not started within {PATIENCE:g} s")


def _opened(stack: AsyncExitStack, directory: Path) -> int:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    stack.callback(os.close, descriptor)
    return descriptor


def _files(vlan: int) -> tuple[str, str]:
    return f"antrea-l7-networkpolicy-{vlan}.rules", f"antrea-tenant-{vlan}.yaml"


def _stored_vlans(directory: Path) -> list[int]:
    numbers = (path.stem.rpartition("-")[2] for path in directory.glob("antrea-tenant-*.yaml"))
    return [int(number) for number in numbers if number.isdecimal()]


def close_tenants(directory: Path, keep: Container[int]) -> None:
    """Make all other tenants of a running Suricata accept no connection. Blocks."""
    for vlan in _stored_vlans(directory):
        rules = directory / _files(vlan)[0]
        if vlan not in keep and rules.exists():
            text = rules.read_text(errors="replace")
            if text != without_rule(text):
                rules.unlink()


def static_files() -> dict[str, str]:
    """Return the files of an enforcing Suricata that do not depend on its tenants. Blocks."""
    scripts = {path.name: path.read_text() for path in sorted(_SCRIPTS.glob("*.lua"))}
    idle = {"declarations.rules": DECLARATIONS, settings.IDLE_TENANT: settings.tenant("declarations.rules")}
    return {"default.rules": NOTHING, **idle, **scripts}


def furnish(directory: Path, logs: Path, files: dict[str, str]) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    for writable in ((directory / settings.SOCKET).parent, logs):
        writable.mkdir(mode=0o750, parents=True, exist_ok=True)
        os.chown(writable, NOBODY, -1)
    directory.chmod(0o755)
    _write(directory, files)


def write_configuration(directory: Path, logs: Path, tenants: dict[int, str]) -> None:
    """Write Suricata's configuration and rules files. ``tenants`` maps each VLAN ID to its rules."""
    furnish(directory, logs, static_files())
    names = {vlan: _write_tenant(directory, vlan, signatures) for vlan, signatures in tenants.items()}
    _write(directory, {"suricata.yaml": settings.main("default.rules", names)})


def _write_tenant(directory: Path, vlan: int, signatures: str) -> str:
    rules, name = _files(vlan)
    _write(directory, {rules: for_tenant(signatures, vlan), name: settings.tenant(rules)})
    return name


def _write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        replace_file(directory / name, text.encode(), 0o644)  # a script must never read half a file

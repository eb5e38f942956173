"""start_suricata: run Suricata for the agent, so that it outlives the agent (the antrea-suricata Pod).

Each connection carries one ``StartRequest`` as a line of JSON. The response is a line with an error message,
or an empty line. Runners keep running through upgrades, so this protocol must stay compatible.
"""

from __future__ import annotations

import asyncio
import os
import sys
from contextlib import AsyncExitStack
from pathlib import Path

import click
import msgspec

from agent.core.suricata import process as suricata
from agent.core.suricata import settings
from agent.core.suricata.settings import EventLog
from agent.host.agent_lock import agent_runs_without_lock
from runtime import log, process
from runtime.tasks import Supervisor

logger = log.get("agent.layer7.runner")

SOCKET = "l7runner/runner.sock"  # in the run directory; an agent that manages the runner locks its parent
POLL = 0.25  # seconds between checks
REQUEST_TIMEOUT = 60.0  # seconds; the agent writes the configuration between connecting and sending
_CHECKS_BEFORE_STOP = 4  # a killed agent can lose its lock just before its CNI socket


class StartRequest(msgspec.Struct, frozen=True):
    directory: str  # with Suricata's configuration
    logs: str
    cni_socket: str


class Runner:
    """Runs at most one Suricata. Only the agent restarts it, because only the agent knows the rules."""

    def __init__(self, socket: Path) -> None:
        self._socket = socket
        self._server: asyncio.Server | None = None  # uvloop closes a Unix server that has no reference
        self._requests: asyncio.Queue[tuple[StartRequest, asyncio.StreamWriter]] = asyncio.Queue()

    async def run(self) -> None:
        """Serve requests until the process exits. Each request replaces the running Suricata."""
        self._socket.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        # Never closed, which could remove the file. It makes the agent wait for the next runner.
        self._server = await asyncio.start_unix_server(self._receive, str(self._socket))
        logger.info("Listening on %s", self._socket)
        request, writer = await self._requests.get()
        while True:
            async with asyncio.TaskGroup() as group:
                current = group.create_task(self._serve(request, writer))
                request, writer = await self._requests.get()
                current.cancel()

    async def _receive(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Queue a connection's request. A connection without a valid one does not affect Suricata."""
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT):
                line = await reader.readline()
            self._requests.put_nowait((msgspec.json.decode(line, type=StartRequest), writer))
        except (OSError, ValueError, RecursionError, msgspec.DecodeError) as error:
            _respond(writer, f"the runner received no valid request: {str(error) or 'timed out'}")

    async def _serve(self, request: StartRequest, writer: asyncio.StreamWriter) -> None:
        async with AsyncExitStack() as stack:
            stack.callback(writer.close)
            try:
                directory, logs = Path(request.directory), Path(request.logs)
                if not await asyncio.to_thread(logs.is_dir):
                    logs = directory / "run"
                    logger.warning("%s is not mounted in this Pod: logging to %s", request.logs, logs)
                executable = await suricata.find()
                await suricata.check_scripting(executable)
                if await suricata.is_too_new(executable, directory):
                    await self._decline(writer, directory)
                    return
                home = os.open(directory, os.O_RDONLY)
                stack.callback(os.close, home)
                running = await stack.enter_async_context(
                    suricata.started(executable, directory, logs, *suricata.INLINE_OPTIONS)
                )
            except (suricata.SuricataError, OSError, ValueError) as error:
                logger.error("Failed to start Suricata: %s", error)
                _respond(writer, str(error) or type(error).__name__)
                return
            _respond(writer, "")
            reason = await self._watch(running, home, EventLog(logs), request)
            logger.warning("Suricata is stopped until the agent starts it again: %s", reason)

    async def _decline(self, writer: asyncio.StreamWriter, directory: Path) -> None:
        """Hide the socket until the agent, which then finds no runner, has started its own Suricata."""
        reason = "Suricata in the antrea-suricata Pod is too new for this agent, which will run its own"
        logger.warning("%s. To finish the rollback, delete this Pod.", reason)
        hidden = self._socket.rename(self._socket.with_suffix(".hidden"))
        try:
            _respond(writer, reason)
            for _ in range(int(suricata.PATIENCE / POLL)):
                await asyncio.sleep(POLL)
                if (directory / settings.SOCKET).exists():
                    break
        finally:
            hidden.rename(self._socket)

    async def _watch(
        self, running: suricata.Suricata, home: int, events: EventLog, request: StartRequest
    ) -> str:
        """Limit the event log until Suricata must stop, and return the reason."""
        checks, cni_socket = 0, os.fsencode(request.cni_socket)
        while checks < _CHECKS_BEFORE_STOP:
            await asyncio.sleep(POLL)
            if running.has_exited():
                return "it exited"
            if not _is_same_directory(home, request.directory):
                return "the agent removed its configuration"
            unmanaged = await asyncio.to_thread(agent_runs_without_lock, self._socket.parent, cni_socket)
            checks = checks + 1 if unmanaged else 0
            await asyncio.to_thread(events.trim)
        return "the agent does not update its rules (it is an older release, or L7NetworkPolicy is off)"


def _is_same_directory(descriptor: int, path: str) -> bool:
    try:
        return os.path.samestat(os.fstat(descriptor), os.stat(path))
    except FileNotFoundError:
        return False


def _respond(writer: asyncio.StreamWriter, message: str) -> None:
    if not writer.is_closing():
        writer.write(f"{message}\n".encode())
        writer.close()


@click.command("start_suricata", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--run-dir", default="/var/run/antrea", show_default=True, help="the agent's run directory")
def main(run_dir: str) -> None:
    """Run Suricata for this Node's layer 7 rules until SIGTERM."""
    log.setup()

    async def serve(supervisor: Supervisor) -> None:
        supervisor.start("suricata", Runner(Path(run_dir, SOCKET)).run)

    sys.exit(process.run("start_suricata", serve))


if __name__ == "__main__":
    main()

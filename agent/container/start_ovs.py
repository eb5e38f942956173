"""start_ovs: run ovsdb-server and ovs-vswitchd as foreground children, and restart either if it dies.

With the kernel datapath, vswitchd always starts with ``flow-restore-wait``, so the kernel keeps forwarding as
before until the agent has restored the flows. On SIGTERM the daemons leave the datapath intact, so
established connections survive a Pod update. If another container still runs the daemons, this one waits.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
import time
import uuid
from pathlib import Path

import click

from agent.container.ovs_handover import TRUCE, OVSHandover
from agent.container.ovsdb_file import convert, run_tool
from agent.host.vswitchd import start_command
from runtime import log, process
from runtime.child import Child, ProcessSpec
from runtime.errors import ConfigurationError
from runtime.tasks import Supervisor

logger = log.get("agent.container.ovs")

SCHEMA = "/usr/share/openvswitch/vswitch.ovsschema"
PATIENCE = 30.0  # seconds for ovsdb-server to open its socket
CHECK_SECONDS = 60.0  # between checks of the log files' sizes


def is_ready(path: Path, schema: str) -> bool:
    """Return whether the database exists with the current schema. Safe to call while it is in use."""
    try:
        return path.exists() and run_tool("ovsdb-tool", "needs-conversion", str(path), schema) == "no"
    except ConfigurationError:
        return False


def prepare_database(path: Path, schema: str) -> None:
    """Create the database, convert it to the current schema, or recreate it if it is corrupt.

    The agent recreates the bridge and ports, so nothing is permanently lost. Raises ConfigurationError.
    """
    if path.exists():
        try:
            if run_tool("ovsdb-tool", "needs-conversion", str(path), schema) == "yes":
                logger.info("Converting %s to the present schema", path)
                convert(path, schema)
            return
        except ConfigurationError as error:
            aside = path.with_name(f"{path.name}.damaged-{int(time.time())}")
            logger.error("Moving the damaged database %s to %s and recreating it: %s", path, aside, error)
            os.replace(path, aside)
    path.with_name(f".{path.name}.~lock~").unlink(missing_ok=True)
    run_tool("ovsdb-tool", "create", str(path), schema)


class Daemons:
    """Supervises ovsdb-server and ovs-vswitchd. ``log_megabytes`` and ``log_files`` limit each log."""

    def __init__(
        self,
        run_dir: Path,
        log_dir: Path,
        schema: str,
        log_megabytes: int,
        log_files: int,
        userspace: bool = False,
    ) -> None:
        self.run_dir, self.log_dir, self.schema = run_dir, log_dir, schema
        self._userspace = userspace
        self._log_bytes, self._log_files = log_megabytes << 20, max(2, log_files)
        self.socket = run_dir / "db.sock"
        self._turn = OVSHandover(run_dir)
        environment = {**os.environ, "OVS_RUNDIR": str(run_dir), "OVS_LOGDIR": str(log_dir)}
        switch = self._daemon("ovs-vswitchd", f"unix:{self.socket}")
        self.database = Child(
            ProcessSpec(
                "ovsdb-server",
                (
                    *self._daemon("ovsdb-server", str(run_dir / "conf.db")),
                    f"--remote=punix:{self.socket}",
                    "--remote=db:Open_vSwitch,Open_vSwitch,manager_options",
                ),
                log_dir / "ovsdb-server.out",
            ),
            environment,
        )
        self.switch = Child(
            ProcessSpec(
                "ovs-vswitchd",
                start_command(run_dir, self._vsctl(), switch, userspace=userspace),
                log_dir / "ovs-vswitchd.out",
            ),
            environment,
        )

    def _vsctl(self) -> list[str]:
        """Return the ovs-vsctl command prefix. It retries: the socket appears before the server listens."""
        return ["ovs-vsctl", "--timeout=15", "--retry", f"--db=unix:{self.socket}", "--no-wait"]

    def _daemon(self, name: str, *arguments: str) -> list[str]:
        # No --unixctl: ovs-appctl finds the default place, NAME.PID.ctl, by the pid file.
        return [
            name, *arguments, f"--pidfile={self.run_dir / name}.pid", f"--log-file={self.log_dir / name}.log",
            "-vconsole:off", "-vsyslog:off", "-vfile:info",
        ]  # fmt: skip

    async def start(self) -> None:
        """Start both OVS daemons once no other container runs them. Raises ConfigurationError."""
        for directory in (self.run_dir, self.log_dir):
            directory.mkdir(parents=True, exist_ok=True)
        for name in ("ovsdb-server", "ovs-vswitchd", "ovs-vsctl", "ovsdb-tool"):
            if shutil.which(name) is None:
                raise ConfigurationError(f"{name} is not installed: the image needs openvswitch-switch")
        database = self.run_dir / "conf.db"
        ready = await asyncio.to_thread(is_ready, database, self.schema)
        await self._turn.take()
        # From here on packets may wait for vswitchd.
        if not ready:
            await asyncio.to_thread(prepare_database, database, self.schema)
        self.socket.unlink(missing_ok=True)
        self.database.start()
        deadline = time.monotonic() + PATIENCE
        while not self.socket.exists():
            if time.monotonic() > deadline:
                raise ConfigurationError(
                    f"ovsdb-server did not open {self.socket} within {PATIENCE:g} s; "
                    f"its log is in {self.log_dir}"
                )
            await asyncio.sleep(0.02)
        if not (ready and self._userspace):
            await asyncio.to_thread(run_tool, *self._vsctl(), "init")
        await asyncio.to_thread(self._secure_bridge)
        self.switch.start()
        await asyncio.to_thread(self._describe)

    async def give_way(self) -> None:
        """Stop the daemons whenever another container takes over, then wait to restart. Runs until
        cancelled.
        """
        while True:
            await self._turn.lost()
            logger.warning("Another container has taken Open vSwitch over in %s", self.run_dir)
            await self.stop()
            await asyncio.sleep(TRUCE)
            await self.start()

    def _secure_bridge(self) -> None:
        """Set fail_mode=secure on a bridge that upstream Antrea has created, before vswitchd starts.

        Otherwise the userspace datapath, which has no flow-restore-wait, would forward everything until the
        agent starts.
        """
        vsctl = self._vsctl()
        find = [*vsctl, "--bare", "--columns=name", "find"]
        if run_tool(*find, "Bridge", "fail_mode=[]"):
            for gateway in run_tool(*find, "Port", "external_ids:antrea-type=gateway").split():
                run_tool(*vsctl, "set-fail-mode", run_tool(*vsctl, "port-to-br", gateway), "secure")

    def _describe(self) -> None:
        """Record a permanent system ID, the hostname and the OVS version in OVSDB."""
        vsctl = self._vsctl()
        known = run_tool(*vsctl, "--if-exists", "get", "Open_vSwitch", ".", "external_ids:system-id")
        version = run_tool("ovs-vswitchd", "--version").splitlines()[0].split()[-1]
        if self._userspace:  # the kernel datapath may have been in use before
            run_tool(*vsctl, "remove", "Open_vSwitch", ".", "other_config", "flow-restore-wait")
        run_tool(
            *vsctl, "set", "Open_vSwitch", ".", f"external_ids:hostname={os.uname().nodename}",
            f"ovs_version={version}", *(() if known else (f"external_ids:system-id={uuid.uuid4()}",)),
        )  # fmt: skip

    async def keep_logs_small(self) -> None:
        """Rotate the logs periodically until cancelled."""
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            await asyncio.to_thread(self.rotate)

    def rotate(self) -> None:
        """Rotate oversized logs and make the daemons reopen them."""
        for name in ("ovsdb-server", "ovs-vswitchd"):
            path = self.log_dir / f"{name}.log"
            try:
                if not self._log_bytes or path.stat().st_size < self._log_bytes:
                    continue
                for number in range(self._log_files - 1, 1, -1):
                    older = path.with_name(f"{path.name}.{number - 1}")
                    if older.exists():
                        os.replace(older, path.with_name(f"{path.name}.{number}"))
                os.replace(path, path.with_name(f"{path.name}.1"))
                control = self.run_dir / f"{name}.{(self.run_dir / f'{name}.pid').read_text().strip()}.ctl"
                run_tool("ovs-appctl", "-t", str(control), "vlog/reopen")
            except (OSError, ConfigurationError) as error:
                logger.warning("Failed to rotate the log %s: %s", path, error)

    async def stop(self) -> None:
        """Stop vswitchd, then its database, and release the lock. The kernel's flows stay in place."""
        await self.switch.stop()
        await self.database.stop()
        self._turn.give_back()


@click.command("start_ovs", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--run-dir", default="/var/run/openvswitch", show_default=True, help="database, sockets, pids")
@click.option("--log-dir", default="/var/log/openvswitch", show_default=True)
@click.option("--schema", default=SCHEMA, show_default=True)
@click.option("--log_file_max_size", "megabytes", default=100, show_default=True, metavar="MB")
@click.option("--log_file_max_num", "number", default=4, show_default=True, metavar="N")
@click.option("--userspace", is_flag=True, help="packets are forwarded by ovs-vswitchd, not by the kernel")
def command(run_dir: str, log_dir: str, schema: str, megabytes: int, number: int, userspace: bool) -> int:
    """Run Open vSwitch on this node until SIGTERM."""
    log.setup()
    daemons = Daemons(Path(run_dir), Path(log_dir), schema, megabytes, number, userspace)

    async def serve(supervisor: Supervisor) -> None:
        supervisor.on_close("Open vSwitch", daemons.stop)
        await daemons.start()
        supervisor.start("logs", daemons.keep_logs_small)
        supervisor.start("turn", daemons.give_way)
        logger.info("Open vSwitch runs in %s", run_dir)

    return process.run("start_ovs", serve)


def main() -> None:
    sys.exit(command(standalone_mode=False) or 0)


if __name__ == "__main__":
    main()

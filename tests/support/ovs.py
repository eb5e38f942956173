"""Run a real ovsdb-server and ovs-vswitchd for one test, on the userspace datapath, with their own run
directory and network namespace. Resources are named with the given prefix and removed on exit.

    with OpenVSwitch(tmp_path, "aocn-1") as ovs:
        ovs.vsctl("add-br", "br-int", "--", "set", "bridge", "br-int", "datapath_type=netdev")
        ovs.kill_vswitchd(); ovs.start_vswitchd()
"""

from __future__ import annotations

import itertools
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import TracebackType

from tests.support.waiting import wait_until

SCHEMA = "/usr/share/openvswitch/vswitch.ovsschema"
PATIENCE = 60.0  # timeout in seconds for daemon startup and commands
COMMAND_ERRORS = (AssertionError, subprocess.TimeoutExpired)

_numbers = itertools.count(1)


def unique(prefix: str) -> str:
    """Return a network namespace name that is unique across tests and runs."""
    return f"{prefix}-{os.getpid()}-{next(_numbers)}"


def run(*command: str, check: bool = True, timeout: float = PATIENCE) -> str:
    result = subprocess.run(command, capture_output=True, text=True, timeout=timeout, check=False)
    if check and result.returncode != 0:
        raise AssertionError(f"{' '.join(command)}: exit {result.returncode}: {result.stdout}{result.stderr}")
    return result.stdout


class Namespace:
    """A network namespace with lo up, entered with ``nsenter`` so that /sys and mounts stay as they are."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.path = f"/run/netns/{name}"

    def create(self) -> Namespace:
        run("ip", "netns", "add", self.name)
        self.run("ip", "link", "set", "lo", "up")
        return self

    def delete(self) -> None:
        run("ip", "netns", "del", self.name, check=False)

    def __enter__(self) -> Namespace:
        return self.create()

    def __exit__(self, *_: object) -> None:
        self.delete()

    def command(self, *command: str) -> list[str]:
        return ["nsenter", f"--net={self.path}", "--", *command]

    def run(self, *command: str, check: bool = True, timeout: float = PATIENCE) -> str:
        return run(*self.command(*command), check=check, timeout=timeout)


class OpenVSwitch:
    """A private OVS instance. Keep ``directory`` short: socket paths are limited to 107 bytes."""

    def __init__(self, directory: Path, prefix: str) -> None:
        self.run_dir = directory / "ovs"
        self.namespace = Namespace(prefix)
        self._ovsdb: subprocess.Popen[bytes] | None = None
        self._vswitchd: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> OpenVSwitch:
        self.run_dir.mkdir(parents=True)
        self.namespace.create()
        try:
            run("ovsdb-tool", "create", str(self.run_dir / "conf.db"))
            self.start_ovsdb()
            self.vsctl("--no-wait", "init")
            self.start_vswitchd()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        self.kill_vswitchd()
        self.kill_ovsdb()
        self.namespace.delete()

    @property
    def db_socket(self) -> Path:
        return self.run_dir / "db.sock"

    @property
    def vswitchd_control(self) -> Path:
        """The unixctl socket of vswitchd, as ``ovs-appctl -t`` takes it."""
        return self.run_dir / "ovs-vswitchd.ctl"

    def start_ovsdb(self) -> None:
        self._ovsdb = self._start(
            "ovsdb-server",
            str(self.run_dir / "conf.db"),
            f"--remote=punix:{self.db_socket}",
            f"--unixctl={self.run_dir / 'ovsdb-server.ctl'}",
        )
        wait_until(
            lambda: (
                run("ovs-vsctl", f"--db=unix:{self.db_socket}", "--no-wait", "--timeout=1", "show")
                is not None
            ),
            ignoring=COMMAND_ERRORS,
        )

    def start_vswitchd(self) -> None:
        self._vswitchd = self._start(
            "ovs-vswitchd", f"unix:{self.db_socket}", f"--unixctl={self.vswitchd_control}", "--pidfile"
        )
        wait_until(lambda: self.appctl("version"), ignoring=COMMAND_ERRORS)
        # vswitchd responds before its bridges exist. ovs-vsctl waits for this change, applied after them.
        self.vsctl("set", "Open_vSwitch", ".", f"external_ids:started={self._vswitchd.pid}")

    @contextmanager
    def vswitchd_stopped(self) -> Iterator[None]:
        assert self._vswitchd is not None
        self._vswitchd.send_signal(signal.SIGSTOP)
        try:
            os.waitid(os.P_PID, self._vswitchd.pid, os.WSTOPPED)
            yield
        finally:
            self._vswitchd.send_signal(signal.SIGCONT)

    def kill_vswitchd(self) -> None:
        """Kill vswitchd and wait for it, because its pid file stays locked until all threads exit."""
        self._vswitchd = self._kill(self._vswitchd)

    def clean_up_vswitchd(self) -> None:
        """Stop vswitchd and remove its tap devices, with their addresses and routes."""
        self.appctl("exit", "--cleanup")
        if self._vswitchd is not None:
            self._vswitchd.wait(PATIENCE)
        self._vswitchd = None

    def signal_ovsdb(self, number: signal.Signals) -> None:
        assert self._ovsdb is not None
        self._ovsdb.send_signal(number)

    def kill_ovsdb(self) -> None:
        self._ovsdb = self._kill(self._ovsdb)

    def vsctl(self, *arguments: str) -> str:
        return run("ovs-vsctl", f"--db=unix:{self.db_socket}", "--timeout=10", "--retry", *arguments)

    def ofctl(self, *arguments: str) -> str:
        return run("ovs-ofctl", "-O", "OpenFlow15", *arguments)

    def bridge(self, name: str) -> str:
        """Return the ovs-ofctl target for a bridge of this instance."""
        return f"unix:{self.run_dir / name}.mgmt"

    def appctl(self, *arguments: str) -> str:
        return run("ovs-appctl", "--timeout=5", "-t", str(self.vswitchd_control), *arguments)

    def _start(self, *command: str) -> subprocess.Popen[bytes]:
        environment = {**os.environ, "OVS_RUNDIR": str(self.run_dir), "OVS_LOGDIR": str(self.run_dir)}
        with open(self.run_dir / f"{command[0]}.log", "ab") as log:
            return subprocess.Popen(
                self.namespace.command(*command),
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    @staticmethod
    def _kill(process: subprocess.Popen[bytes] | None) -> None:
        if process is not None:
            process.send_signal(signal.SIGKILL)
            process.wait()

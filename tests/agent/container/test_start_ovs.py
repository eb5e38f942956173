"""The container that runs Open vSwitch: daemons that come back, a database that survives, an orderly end."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.host.vswitchd import TSO_KEY, OffloadFiles
from tests.support.patience import stretched
from tests.support.waiting import wait_until

ROOT = Path(__file__).parents[3]
pytestmark = pytest.mark.lab


class Container:
    def __init__(self, directory: Path) -> None:
        self.run, self.logs = directory / "run", directory / "log"
        self.environment = {**os.environ, "OVS_RUNDIR": str(self.run)}
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self.process = subprocess.Popen(
            [
                sys.executable, "-m", "agent.container.start_ovs", "--run-dir", str(self.run),
                "--log-dir", str(self.logs),
            ],
            cwd=ROOT,
        )  # fmt: skip
        wait_until(self.alive, "both daemons answer", timeout=30)

    def alive(self) -> bool:
        return self.probe().returncode == 0

    def probe(self) -> subprocess.CompletedProcess[str]:
        command = [ROOT / "agent/container/bin/container_liveness_probe", "ovs"]
        return subprocess.run(command, env=self.environment, capture_output=True, text=True)

    def pid(self, daemon: str) -> int:
        return int((self.run / f"{daemon}.pid").read_text())

    def get(self, column: str) -> str:
        command = [
            "ovs-vsctl",
            f"--db=unix:{self.run}/db.sock",
            "--no-wait",
            "get",
            "Open_vSwitch",
            ".",
            column,
        ]
        return subprocess.run(command, capture_output=True, text=True, timeout=stretched(20)).stdout.strip()

    def set(self, assignment: str) -> None:
        command = ["ovs-vsctl", f"--db=unix:{self.run}/db.sock", "--no-wait", "set", "Open_vSwitch", "."]
        subprocess.run([*command, assignment], check=True, timeout=stretched(20))

    def stop(self) -> float:
        assert self.process is not None
        began = time.monotonic()
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(20)
        self.process = None
        return time.monotonic() - began


@pytest.fixture
def container(tmp_path: Path) -> Iterator[Container]:
    made = Container(tmp_path)
    yield made
    if made.process is not None:
        made.stop()


def test_daemons_that_are_killed_come_back_and_wait_for_the_flows(container: Container) -> None:
    container.start()
    assert container.get("other_config:flow-restore-wait") == '"true"'
    container.set("other_config:flow-restore-wait=false")  # the agent, once the flows are there
    for daemon in ("ovs-vswitchd", "ovsdb-server"):
        killed = container.pid(daemon)
        os.kill(killed, signal.SIGKILL)
        wait_until(
            lambda d=daemon, k=killed: container.alive() and container.pid(d) != k,
            f"{daemon} is back",
            timeout=30,
        )
    assert container.get("other_config:flow-restore-wait") == '"true"'


def test_segmentation_offload_follows_the_request_and_an_administrators_key_stays(
    container: Container,
) -> None:
    def key_after_restart() -> str:
        killed = container.pid("ovs-vswitchd")
        os.kill(killed, signal.SIGKILL)
        wait_until(lambda: container.alive() and container.pid("ovs-vswitchd") != killed, timeout=60)
        return container.get(f"other_config:{TSO_KEY}")

    container.start()
    requested = OffloadFiles(container.run).requested
    requested.touch()
    assert key_after_restart() == '"true"'
    requested.unlink()
    assert key_after_restart() == ""
    container.set(f"other_config:{TSO_KEY}=true")
    assert key_after_restart() == '"true"'


def test_a_daemon_that_hangs_is_not_alive(container: Container) -> None:
    container.start()
    os.kill(container.pid("ovs-vswitchd"), signal.SIGSTOP)
    probe = container.probe()
    os.kill(container.pid("ovs-vswitchd"), signal.SIGCONT)
    assert (probe.returncode, "ovs-vswitchd does not answer" in probe.stderr) == (1, True)


def test_the_switch_keeps_its_identity_and_ends_in_order(container: Container) -> None:
    container.start()
    wait_until(
        lambda: bool(container.get("external_ids:system-id")), "the switch has an identity", timeout=30
    )
    first = container.get("external_ids:system-id")
    assert len(first.strip('"')) == 36
    daemons = [container.pid(name) for name in ("ovs-vswitchd", "ovsdb-server")]
    assert container.stop() < 5.5
    assert all(not Path(f"/proc/{pid}").exists() for pid in daemons)
    assert "ovsdb-server does not answer" in container.probe().stderr

    container.start()
    wait_until(
        lambda: bool(container.get("external_ids:system-id")), "the switch has an identity", timeout=30
    )
    assert container.get("external_ids:system-id") == first


def test_a_damaged_database_is_kept_aside(container: Container) -> None:
    container.run.mkdir()
    (container.run / "conf.db").write_bytes(b"\0 no database")
    container.start()
    (aside,) = container.run.glob("conf.db.damaged-*")
    assert aside.read_bytes() == b"\0 no database"


def test_the_next_container_waits_for_the_last_one_and_goes_on_at_once(tmp_path: Path) -> None:
    """Two Pods overlap while one replaces the other: packets stop only while vswitchd starts."""
    last, following = Container(tmp_path), Container(tmp_path)
    last.start()
    try:
        following.start()  # returns, since the daemons of the last one answer
        last.stop()
        wait_until(following.alive, "the next one runs them", timeout=30)
    finally:
        for container in (last, following):
            if container.process is not None:
                container.stop()


def test_who_does_not_wait_for_turns_gets_the_node(container: Container) -> None:
    """Earlier versions take the socket away and start daemons, which fail until the database is free."""
    container.start()
    served = container.pid("ovsdb-server")
    (container.run / "db.sock").unlink()
    wait_until(lambda: not Path(f"/proc/{served}").exists(), "the database is free", timeout=30)

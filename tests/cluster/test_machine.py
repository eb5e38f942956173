"""A machine ends with the process that made it, however that ends."""

from __future__ import annotations

import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.cluster.machine import Machine, MachineError
from tests.support.waiting import wait_until

pytestmark = pytest.mark.cluster

KILLED = """\
import os, sys, pathlib
from tests.cluster.machine import Machine
machine = Machine("brief", pathlib.Path(sys.argv[1]))
machine.spawn("program", "sleep", sys.argv[2])
machine.run("sh", "-c", 'setsid sleep "$0" >/dev/null 2>&1 &', sys.argv[2])
machine.wait_for_success("sh", "-c", 'test $(pgrep -cfx "sleep $0") = 2', sys.argv[2])
os.kill(os.getpid(), 9)
"""


def test_nothing_outlives_a_killed_test(tmp_path: Path) -> None:
    seconds = str(10**6 + time.monotonic_ns() % 10**6)  # what its programs are known by
    killed = subprocess.run([sys.executable, "-c", KILLED, tmp_path / "brief", seconds], timeout=120)
    assert killed.returncode == -signal.SIGKILL
    wait_until(lambda: subprocess.run(["pgrep", "-fx", f"sleep {seconds}"], capture_output=True).returncode)


def test_a_machine_has_a_network_files_and_processes_of_its_own(tmp_path: Path) -> None:
    machine = Machine("alone", tmp_path / "alone")
    try:
        assert machine.shell("hostname; ls /sys/class/net >/dev/null; ip -br link | wc -l") == "alone\n1\n"
        machine.shell("echo mine > /var/lib/kubelet/file")
        assert (tmp_path / "alone/disk/var/lib/kubelet/file").read_text() == "mine\n"
        with pytest.raises(MachineError, match="`false` on alone"):
            machine.run("false")
    finally:
        machine.end()


def test_machine_reaps_orphans(tmp_path: Path) -> None:
    machine = Machine("orphans", tmp_path / "orphans")
    try:
        pid = machine.shell("sleep 1000 >/dev/null 2>&1 & echo $!").strip()
        machine.run("kill", pid)
        wait_until(lambda: machine.run("kill", "-0", pid, check=False).returncode)
    finally:
        machine.end()


def test_overlay_keeps_changes_from_the_host_and_survives_a_restart(tmp_path: Path) -> None:
    (shared := tmp_path / "shared").mkdir()
    (shared / "file").write_text("host\n")
    for expected in ("host\nmine\n", "host\nmine\nmine\n"):
        machine = Machine("private", tmp_path / "private", places=(), overlays=[str(shared)])
        try:
            assert machine.shell('echo mine >>"$1/file"; cat "$1/file"', str(shared)) == expected
        finally:
            machine.end()
    assert (shared / "file").read_text() == "host\n"

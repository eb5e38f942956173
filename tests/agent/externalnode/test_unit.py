"""The systemd unit under RHEL's conditions: other unit names, an older systemd, and OVS as its own user."""

from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

FILE = Path(__file__).parents[3] / "deploy/external-node/antrea-agent.service"
UNIT = dict(re.findall(r"^(\w+)=(.*)", FILE.read_text(), re.MULTILINE))
# Check systemd's NEWS before adding a directive here.
IN_SYSTEMD_235 = """
Description Wants After StartLimitIntervalSec ExecStart Restart RestartSec StateDirectory LogsDirectory
CapabilityBoundingSet NoNewPrivileges ProtectHome ProtectSystem WantedBy
"""


def test_it_names_both_distributions_units_and_needs_no_recent_systemd() -> None:
    for directive in ("Wants", "After"):
        assert {"openvswitch-switch.service", "openvswitch.service"} <= set(UNIT[directive].split())
    assert UNIT.keys() <= set(IN_SYSTEMD_235.split())


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="this machine has no systemd")
def test_systemd_understands_all_of_the_boot_unit(tmp_path: Path) -> None:
    unit = tmp_path / "antrea-agent-boot.service"
    unit.write_text(FILE.with_name(unit.name).read_text().replace("/opt/antrea/bin/python", sys.executable))
    done = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)
    assert (done.returncode, unit.name in done.stderr) == (0, False), done.stderr


@pytest.mark.lab
def test_its_capabilities_open_a_socket_of_the_openvswitch_user(tmp_path: Path) -> None:
    path = tmp_path / "db.sock"

    def connects(capabilities: str) -> bool:
        allowed = ",".join(capabilities.lower().replace("cap_", "+").split())
        code = "import socket, sys; socket.socket(socket.AF_UNIX).connect(sys.argv[1])"
        words = ["setpriv", "--inh-caps=-all", f"--bounding-set=-all,{allowed}", sys.executable, "-c", code]
        return subprocess.run([*words, path], capture_output=True).returncode == 0

    with socket.create_server(str(path), family=socket.AF_UNIX):
        os.chown(path, 65534, 65534)
        path.chmod(0o750)
        assert connects(UNIT["CapabilityBoundingSet"])
        assert not connects("CAP_NET_ADMIN")

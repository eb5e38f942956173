"""The section externalNode of antrea-agent.conf."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from agent.registry import load
from lab.nodes.external import DEPLOY
from runtime.errors import ConfigurationError

SSH = {"direction": "ingress", "protocol": "tcp", "cidr": "192.0.2.0/24", "port": 22}


def test_all_of_the_shipped_file_has_an_effect() -> None:
    settings = load(str(DEPLOY / "antrea-agent.conf"))
    assert (settings.external, settings.notes) == (True, ())


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="this machine has no systemd")
def test_systemd_understands_all_of_the_unit(tmp_path: Path) -> None:
    unit = tmp_path / "antrea-agent.service"
    unit.write_text((DEPLOY / unit.name).read_text().replace("/opt/antrea", sys.prefix))
    done = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True)
    assert (done.returncode, unit.name in done.stderr) == (0, False), done.stderr


@pytest.mark.parametrize(
    ("change", "key"),
    [
        ({"direction": "in"}, "direction"),
        ({"protocol": "gre"}, "protocol"),
        ({"cidr": "192.0.2.1"}, "cidr"),
        ({"cidr": "fe80::%a accept/64"}, "cidr"),
        ({"port": 0}, "port"),
        ({"port": 65536}, "port"),
        ({"protocol": "ip"}, "port"),
    ],
)
def test_a_wrong_bypass_rule_is_named(tmp_path: Path, change: dict[str, Any], key: str) -> None:
    path, section = tmp_path / "conf", json.dumps({"policyBypassRules": [SSH, SSH | change]})
    path.write_text(f"nodeType: externalNode\nfeatureGates: {{ExternalNode: true}}\nexternalNode: {section}")
    with pytest.raises(ConfigurationError, match=rf"policyBypassRules\[1\]\.{key}"):
        load(str(path))


def test_protected_tables_are_refused(tmp_path: Path) -> None:
    path = tmp_path / "conf"
    path.write_text("nodeType: externalNode\nfeatureGates: {ExternalNode: true}\nprotectNFTables: true")
    with pytest.raises(ConfigurationError, match=r"protectNFTables.*not supported with nodeType"):
        load(str(path))

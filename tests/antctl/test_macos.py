"""antctl in an interpreter that lacks the packages and system calls that only Linux has."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib

from packaging.requirements import Requirement

from tests.docs.pages import ROOT

SCRIPT = """
import importlib, os, pathlib, re, select, signal, socket, sys

linux_only = re.compile("memfd_|pidfd_|eventfd|epoll|sched_.etaff|AF_NETLINK|AF_PACKET|TCP_KEEPIDLE|TCP_USER")
for module in (os, select, signal, socket):
    for name in filter(linux_only.match, dir(module)):
        delattr(module, name)
sys.modules.update(dict.fromkeys(sys.argv[1:]))
for path in pathlib.Path("antctl").rglob("[a-z]*.py"):
    importlib.import_module(".".join(path.with_suffix("").parts))

from antctl.main import run
sys.exit(run(["antctl", "install", "--dry-run", "--image", "antrea-py:1"]))
"""


def test_all_of_antctl_imports_without_linux() -> None:
    requirements = map(
        Requirement, tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    )
    absent = {r.name for r in requirements if r.marker and not r.marker.evaluate({"sys_platform": "darwin"})}
    assert {"ovsdbapp", "pyroute2", "vici"} <= absent
    command = [sys.executable, "-c", SCRIPT, "ovs", *absent]
    manifest = subprocess.check_output(command, cwd=ROOT, env={"KUBECONFIG": os.devnull}, text=True)
    assert "image: antrea-py:1" in manifest

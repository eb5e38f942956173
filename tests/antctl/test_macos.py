"""antctl in an interpreter that lacks the packages and system calls that only Linux has."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib

import pytest
from packaging.requirements import Requirement

from lab import launch
from tests.docs.pages import ROOT

SCRIPT = """
import importlib, os, pathlib, re, select, signal, socket, sys

linux_only = re.compile("memfd_|pidfd_|eventfd|epoll|sched_.etaff|AF_NETLINK|AF_PACKET|TCP_KEEPIDLE|TCP_USER")
for module in (os, select, signal, socket):
    for name in filter(linux_only.match, dir(module)):
        delattr(module, name)
os.process_cpu_count = os.cpu_count  # as in Python 3.13 without sched_getaffinity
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
    mac = {"sys_platform": "darwin", "platform_machine": "x86_64"}
    absent = {r.name for r in requirements if r.marker and not r.marker.evaluate(mac)}
    assert {"google-re2", "ovsdbapp", "pyroute2", "vici"} <= absent
    command = [sys.executable, "-c", SCRIPT, "re2", *absent]
    manifest = subprocess.check_output(command, cwd=ROOT, env={"KUBECONFIG": os.devnull}, text=True)
    assert "image: antrea-py:1" in manifest


def test_lab_says_that_it_needs_linux(monkeypatch) -> None:
    monkeypatch.setattr(sys, "platform", "darwin")
    with pytest.raises(SystemExit, match="only on Linux"):
        launch.command()


def resolve(machine: str, python: str, *arguments: str, requirements: str = "") -> str:
    """Returns the versions that uv chooses for a Mac. If there are none, the test fails with uv's reason."""
    command = [
        sys.executable, "-m", "uv", "pip", "compile", *arguments, "--no-header", "--no-annotate",
        "--no-python-downloads", f"--python-platform={machine}-apple-darwin", f"--python-version={python}",
    ]  # fmt: skip
    result = subprocess.run(
        command, cwd=ROOT, input=requirements, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.mark.index
@pytest.mark.parametrize("python", ["3.11", "3.15"])
@pytest.mark.parametrize("machine", ["aarch64", "x86_64"])
def test_newest_allowed_dependencies_have_wheels(machine: str, python: str) -> None:
    """pip takes the newest version even if it has to compile it, so an older wheel is not enough."""
    newest = resolve(machine, python, "pyproject.toml", "--extra=store", "--extra=ui")
    assert "cryptography==" in newest
    # The versions are pinned, because the index can list a new release between the two requests.
    wheels = resolve(machine, python, "-", "--only-binary=:all:", requirements=newest)
    assert wheels.splitlines() == newest.splitlines()

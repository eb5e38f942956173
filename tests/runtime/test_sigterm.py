"""A daemon that is the first process of a container ends on SIGTERM, however early that comes."""

from __future__ import annotations

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
COMMANDS = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["scripts"]

# The signal comes while the first package is imported. One to itself counts as little as another's.
STOPPED_EARLY = """
import os, signal, sys

class Early:
    def find_spec(name, path=None, target=None):
        if name == "click":
            assert os.getpid() == 1
            os.kill(1, signal.SIGTERM)
            sys.exit("SIGTERM was passed over")

sys.meta_path.insert(0, Early)
from {module} import {function}
{function}()
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a process namespace")
@pytest.mark.parametrize(
    "name", ["antrea-agent", "antrea-controller", "antrea-mc-controller", "start_ovs", "install_cni_chaining"]
)
def test_sigterm_counts_while_modules_are_imported(name: str) -> None:
    module, _, function = COMMANDS[name].partition(":")
    code = STOPPED_EARLY.format(module=module, function=function)
    command = ["unshare", "--pid", "--fork", "--kill-child", sys.executable, "-c", code]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120)
    assert (done.returncode, done.stderr) == (0, "")

"""The lowest versions that pyproject.toml names work together, and with the project: every command starts."""

from __future__ import annotations

import subprocess
import tomllib
from pathlib import Path

import pytest

from tests.deploy import wheel

PROJECT = Path(__file__).resolve().parents[2]


def lowest(requirement: str) -> str:
    return requirement.replace(">=", "==", 1)


@pytest.mark.daemons
@pytest.mark.timeout(900)
def test_every_command_starts_with_the_lowest_versions(tmp_path: Path) -> None:
    project = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    requirements = [*project["dependencies"], *extras["lab"], *extras["store"]]
    python = wheel.create_environment(tmp_path / "venv", *map(lowest, requirements)) / "python"
    daemons = ("agent.main", "agent.container.start_ovs", "controller.main")  # commands import them late
    commands = sorted({*daemons, *(target.partition(":")[0] for target in project["scripts"].values())})
    started = subprocess.run(
        [python, "-c", "import importlib, sys; [*map(importlib.import_module, sys.argv[1:])]", *commands],
        cwd=PROJECT,
        capture_output=True,
        text=True,
    )
    assert started.returncode == 0, started.stderr
    for daemon in ("agent", "controller"):
        start = f"from {daemon}.commands import {daemon}; {daemon}()"
        subprocess.run([python, "-c", start, "--help"], cwd=PROJECT, check=True)

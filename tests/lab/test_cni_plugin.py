"""The lab runs the CNI plugin as a Node does: installed, with its program compiled."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from agent.core.cni.plugin import SUPPORTED
from lab.errors import LabError
from lab.supervisor.plan import installed_plugin


def supported_versions(command: Sequence[str]) -> tuple[str, ...]:
    output = subprocess.check_output(command, input=b"{}", env={"CNI_COMMAND": "VERSION"})
    return tuple(json.loads(output)["supportedVersions"])


def test_plugin_is_installed_as_an_executable(tmp_path: Path) -> None:
    assert installed_plugin(tmp_path) == (str(tmp_path / "antrea"),)
    assert supported_versions(installed_plugin(tmp_path)) == SUPPORTED


@pytest.mark.lab
def test_plugin_runs_from_a_file_system_without_execution(tmp_path: Path) -> None:
    subprocess.run(["mount", "-t", "tmpfs", "-o", "noexec", "tmpfs", tmp_path], check=True)
    try:
        assert supported_versions(installed_plugin(tmp_path)) == SUPPORTED
    finally:
        subprocess.run(["umount", tmp_path], check=True)


def test_failed_installation_names_the_directory(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    with pytest.raises(LabError, match=f"cannot be installed in {tmp_path}/file"):
        installed_plugin(tmp_path / "file")

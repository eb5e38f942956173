"""`down` removes what an interrupted command left, and names what it cannot remove."""

from __future__ import annotations

import asyncio
import os
import secrets
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from lab.cli import main
from lab.directory import LabDirectory, LabFacts, new_token
from lab.journal import Journal
from lab.nodes import netns

pytestmark = pytest.mark.lab


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LabDirectory:
    """A lab whose supervisor is gone."""
    monkeypatch.setenv("ANTREA_LAB_HOME", str(tmp_path))
    monkeypatch.setenv("ANTREA_LAB", name := f"left-{secrets.token_hex(2)}")
    made = LabDirectory(name)
    made.create(LabFacts(name, new_token()))
    return made


@pytest.fixture
def namespace(directory: LabDirectory) -> Iterator[str]:
    asyncio.run(netns.make(directory.control_netns, Journal(directory.journal)))
    yield directory.control_netns
    subprocess.run(["ip", "netns", "del", directory.control_netns], capture_output=True)


def down(*flags: str) -> Result:
    return CliRunner().invoke(main, ["down", *flags])


def test_file_of_a_half_deleted_namespace_is_removed(namespace: str) -> None:
    subprocess.run(["umount", netns.path_of(namespace)], check=True)
    assert netns.inode(namespace) is None
    assert down().exit_code == 0
    assert not netns.path_of(namespace).exists()


def test_another_namespace_with_the_same_name_stays(namespace: str) -> None:
    held = os.open(netns.path_of(namespace), os.O_RDONLY)  # so that its inode is not reused
    try:
        for verb in ("del", "add"):
            subprocess.run(["ip", "netns", verb, namespace], check=True)
        assert "is not the one this lab made" in down().stderr
    finally:
        os.close(held)
    assert netns.inode(namespace) is not None


def test_mounted_directory_fails_only_its_own_lab_until_it_is_unmounted(directory: LabDirectory) -> None:
    later = LabDirectory("other")
    later.create(LabFacts("other", new_token()))
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", directory.api], check=True)
    try:
        done = down("--all")
    finally:
        subprocess.run(["umount", directory.api], check=True)
    assert (done.exit_code, "cannot be deleted" in done.stderr) == (1, True), done.stderr
    assert not later.path.exists()
    assert down().exit_code == 0
    assert not directory.path.exists()

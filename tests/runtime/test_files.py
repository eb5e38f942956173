"""Atomic replacement of files: permissions, failures, and concurrent or killed writers."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from runtime.files import replace_file, replacing
from tests.support.smalldisk import file_size_limit

KILLED_WRITER = """
import os, sys
from runtime.files import replacing
with replacing(sys.argv[1], 0o600) as file:
    file.write(b"half")
    file.flush()
    os.kill(os.getpid(), 9)
"""


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / "file").write_bytes(b"old")
    return tmp_path / "file"


def contents(directory: Path) -> dict[str, bytes]:
    return {each.name: each.read_bytes() for each in directory.iterdir()}


@pytest.mark.parametrize(
    ("umask", "mode", "expected"),
    [(0, 0o600, 0o600), (0o077, 0o755, 0o755), (0o022, None, 0o644), (0o077, None, 0o600)],
)
def test_permissions_never_exceed_the_mode(path: Path, umask: int, mode: int | None, expected: int) -> None:
    before = os.umask(umask)
    try:
        with replacing(path, mode) as file:
            assert os.fstat(file.fileno()).st_mode & 0o777 & ~expected == 0
    finally:
        os.umask(before)
    assert path.stat().st_mode & 0o777 == expected


@pytest.mark.parametrize("size", [10, 1 << 20], ids=["buffered", "direct"])
def test_a_failed_write_changes_nothing(path: Path, size: int) -> None:
    with pytest.raises(OSError, match="File too large"), file_size_limit(5):
        replace_file(path, bytes(size), 0o600)
    assert contents(path.parent) == {"file": b"old"}


def test_an_interrupted_write_changes_nothing(path: Path) -> None:
    with pytest.raises(KeyboardInterrupt), replacing(path, 0o600):
        raise KeyboardInterrupt
    assert contents(path.parent) == {"file": b"old"}


def test_an_error_names_the_target(path: Path) -> None:
    with pytest.raises(NotADirectoryError, match=r"/file/below'$"):
        replace_file(path / "below", b"", 0o600)


def test_the_last_of_concurrent_writers_wins(path: Path) -> None:
    with replacing(path, 0o600) as file:
        file.write(b"slow")
        file.flush()
        assert path.read_bytes() == b"old"
        replace_file(path, b"quick", 0o600)
        assert path.read_bytes() == b"quick"
    assert contents(path.parent) == {"file": b"slow"}


def test_the_next_process_removes_only_old_leftovers(path: Path) -> None:
    def kill_a_writer() -> Path:
        before = set(path.parent.iterdir())
        assert subprocess.call([sys.executable, "-c", KILLED_WRITER, path]) == -signal.SIGKILL
        (leftover,) = set(path.parent.iterdir()) - before
        return leftover

    old, recent, foreign = kill_a_writer(), kill_a_writer(), path.with_name(".file.new")
    assert path.read_bytes() == b"old"
    assert old.match(".file*.new")  # the policy store, log rotation and the lab's API rely on this
    foreign.touch()
    for each in (old, foreign):
        os.utime(each, (0, 0))
    replace_file(path, b"new", 0o600)
    assert set(path.parent.iterdir()) == {path, recent, foreign}


def test_a_process_that_starts_right_after_a_kill_removes_the_leftover_later(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    subprocess.call([sys.executable, "-c", KILLED_WRITER, path])
    replace_file(path, b"new", 0o600)
    (leftover,) = path.parent.glob(".*")
    os.utime(leftover, (0, 0))
    monotonic = time.monotonic
    monkeypatch.setattr(time, "monotonic", lambda: monotonic() + 3600)
    replace_file(path, b"new", 0o600)
    assert not leftover.exists()


def test_leftovers_of_earlier_releases_are_removed_only_for_the_written_file(path: Path) -> None:
    foreign = {".other.4711", ".file.20260101", ".file.bak", "file.1"}
    for name in (".file.1", ".file.4711", *foreign):
        path.with_name(name).touch()
        os.utime(path.with_name(name), (0, 0))
    for name in "first", "file":
        replace_file(path.with_name(name), b"new", 0o600)
    assert contents(path.parent).keys() == {"first", "file", *foreign}


def test_the_longest_name_in_the_working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    name = "\N{ANT}" * 63 + "ant"
    replace_file(name, b"new", 0o600)
    assert contents(tmp_path) == {name: b"new"}

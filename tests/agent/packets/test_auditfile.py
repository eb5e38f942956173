"""np.log: every line arrives, files are replaced when they are full, old ones end."""

from __future__ import annotations

import asyncio
import gzip
import os
import shutil
from pathlib import Path

import pytest

from agent.core.packets import auditfile
from agent.core.packets.auditfile import AuditFile, Rotation
from tests.support.smalldisk import small_disk
from tests.support.waiting import eventually

LINE = "x" * 1023


async def test_lines_arrive_in_order(tmp_path: Path) -> None:
    path = tmp_path / "networkpolicy" / "np.log"
    file = AuditFile(path, Rotation())
    task = asyncio.create_task(file.run())
    file.write("one")
    file.write("two")
    await eventually(path.read_text, equals="one\ntwo\n", ignoring=FileNotFoundError)
    path.rename(tmp_path / "taken away")
    file.write("three")
    await file.flush()
    task.cancel()
    assert ((tmp_path / "taken away").read_text(), path.read_text()) == ("one\ntwo\n", "three\n")


def old_files(path: Path) -> list[Path]:
    return sorted(path.parent.glob(f"{path.stem}-*"))


def numbers(path: Path) -> list[int]:
    """The numbers in a file of the next test."""
    with gzip.open(path, "rt") if path.suffix == ".gz" else path.open() as file:
        return [int(line[:4]) for line in file]


async def test_rotation(tmp_path: Path) -> None:
    """1 MB a file, two old ones, compressed; 4.5 MB of lines."""
    path = tmp_path / "np.log"
    file = AuditFile(path, Rotation(megabytes=1, backups=2))
    task = asyncio.create_task(file.run())
    for number in range(4608):
        file.write(f"{number:04d}{LINE[4:]}")
        if number % 256 == 255:
            await file.flush()
    await eventually(lambda: [old.suffix for old in old_files(path)], equals=[".gz", ".gz"])
    task.cancel()
    assert file.lost == 0
    assert {found.stat().st_mode & 0o777 for found in [path, *old_files(path)]} == {0o600}
    older, old = old_files(path)
    assert [*numbers(older), *numbers(old), *numbers(path)] == list(range(2048, 4608))


async def test_expired_files_of_an_earlier_process_are_deleted(tmp_path: Path) -> None:
    left = tmp_path / "np-2026-01-01T00-00-00.000.log"
    recent = tmp_path / "np-2026-01-02T00-00-00.000.log"
    for path in (left, recent):
        path.write_text("old\n")
    os.utime(left, (0, 0))
    task = asyncio.create_task(AuditFile(tmp_path / "np.log", Rotation(backups=0, days=1)).run())
    await eventually(lambda: not left.exists() and not recent.exists())
    task.cancel()
    assert [path.name for path in old_files(tmp_path / "np.log")] == [f"{recent.name}.gz"]


async def test_what_the_disk_does_not_take_is_lost_and_counted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(auditfile, "PENDING", 10_000)
    blocked = tmp_path / "a file"
    blocked.touch()
    file = AuditFile(blocked / "np.log", Rotation())
    for _ in range(20):
        file.write(LINE)
    assert file.lost == 11
    await file.flush()
    assert file.lost == 20


@pytest.mark.skipif(os.geteuid() != 0, reason="mounts a small disk: needs root")
async def test_a_full_disk(tmp_path: Path) -> None:
    with small_disk(tmp_path / "d") as disk:
        file = AuditFile(disk.path / "np.log", Rotation())
        disk.fill()
        file.write(LINE * 5)
        await file.flush()
        assert file.lost == 1
        disk.empty()
        file.write("again")
        await file.flush()
        assert (disk.path / "np.log").read_text().endswith("again\n")


@pytest.mark.skipif(os.geteuid() != 0, reason="mounts a small disk: needs root")
async def test_no_line_goes_on_where_a_full_disk_cut_another(tmp_path: Path) -> None:
    with small_disk(tmp_path / "d") as disk:
        file = AuditFile(disk.path / "np.log", Rotation())
        file.write("first")
        await file.flush()
        disk.fill()
        for _ in range(5):
            file.write(LINE)
        await file.flush()
        disk.empty()
        file.write("again")
        await file.flush()
        assert (disk.path / "np.log").read_text() == "first\nagain\n"
        assert file.lost == 5


async def test_a_pipe_that_nobody_reads_holds_up_nothing(tmp_path: Path) -> None:
    path = tmp_path / "np.log"
    os.mkfifo(path)
    file = AuditFile(path, Rotation())
    file.write("one")
    writing = asyncio.create_task(file.flush())
    done, _ = await asyncio.wait([writing], timeout=5)
    reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK)  # whoever waits for it goes on
    assert done
    assert file.lost == 1
    file.write("two")
    await file.flush()
    assert os.read(reader, 100) == b"two\n"
    os.close(reader)


class Killed(BaseException):
    """What ends a process does not let it tidy up."""


def test_a_process_that_ends_while_it_compresses_loses_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = tmp_path / "np-2026-01-02T00-00-00.000.log"
    old.write_text("old\n")

    def killed(*_: object) -> None:
        raise Killed

    with monkeypatch.context() as patch:
        patch.setattr(shutil, "copyfileobj", killed)
        with pytest.raises(Killed):
            AuditFile(tmp_path / "np.log", Rotation())._file.tidy_up()
    AuditFile(tmp_path / "np.log", Rotation(backups=1, days=0))._file.tidy_up()
    (left,) = tmp_path.iterdir()
    assert gzip.decompress(left.read_bytes()) == b"old\n"

"""Support bundles: what one holds, and that each begins, ends and is replaced without leaving anything."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import tarfile
import threading
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any, BinaryIO

import pytest

from apiserver.diagnostics import archive
from apiserver.diagnostics.bundles import SupportBundles
from runtime.durations import duration
from tests.support.waiting import eventually

Make = Callable[..., SupportBundles]


@pytest.fixture
async def make(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Make]:
    """Bundles with these members; what they leave on the disk is in ``tmp_path/disk``."""
    monkeypatch.setattr(archive, "ROOMY", str(tmp_path / "disk"))
    (tmp_path / "disk").mkdir()
    made = []

    def bundles(**members: archive.Write) -> SupportBundles:
        async def contents(oldest: float) -> archive.Members:
            return members

        made.append(SupportBundles("agent", contents))
        return made[-1]

    yield bundles
    for each in made:
        await asyncio.wait_for(each.close(), 60)
    assert os.listdir(tmp_path / "disk") == []


async def left(bundles: SupportBundles, status: str) -> dict[str, Any]:
    """The state, once it is no longer the one named."""
    await eventually(lambda: bundles.state()["status"] != status)
    return bundles.state()


def contents(made: archive.Archive | None) -> dict[str, bytes]:
    assert made is not None
    made.file.seek(0)
    with tarfile.open(fileobj=made.file) as opened:
        return {member.name: file.read() for member in opened if (file := opened.extractfile(member))}


async def test_a_bundle_holds_its_members_and_what_every_process_can_tell(make: Make) -> None:
    bundles = make(
        agentinfo=archive.text(b"{}"),
        flows=archive.output(("echo", "one"), ("no-such-program", "x"), ("sh", "-c", "echo two >&2; exit 3")),
        addressgroups=archive.listing("AddressGroupList", "v1", [b'{"a":1}', b'{"a":2}']),
    )
    bundles.collect("1h")
    assert bundles.state() == {"metadata": {"name": "agent"}, "status": "Collecting", "since": "1h"}
    assert (await left(bundles, "Collecting"))["status"] == "Collected"
    found = contents(bundles.archive)
    assert found["agentinfo"] == b"{}"
    assert found["flows"] == b"one\nno-such-program is not installed here\ntwo\n"
    assert (
        found["addressgroups"]
        == b'{"kind":"AddressGroupList","apiVersion":"v1","items":[\n{"a":1},\n{"a":2}\n]}\n'
    )
    assert b"antrea_event_loop_lag_seconds" in found["metrics"]
    assert re.search(rb"^support-bundle\n  .*/bundles.py:\d+ SupportBundles._collect\n", found["tasks"], re.M)
    assert b"Thread" in found["threads"]


async def test_a_program_that_does_not_end_is_ended(make: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    run = subprocess.run

    def run_with_limit(command: tuple[str, ...], timeout: float, **options: Any) -> object:
        """Under load, even echo can exceed the short limit."""
        return run(command, timeout=None if command[0] == "echo" else timeout, **options)

    monkeypatch.setattr(subprocess, "run", run_with_limit)
    monkeypatch.setattr(archive, "COMMAND_SECONDS", 0.05)
    bundles = make(flows=archive.output(("sleep", "60"), ("echo", "next")))
    bundles.collect()
    await left(bundles, "Collecting")
    assert contents(bundles.archive)["flows"] == b"\nsleep 60 did not end within 0.05 s\nnext\n"


async def test_asking_again_ends_the_collection_that_runs(make: Make) -> None:
    started, go_on, times = threading.Event(), threading.Event(), []

    def slow(file: BinaryIO) -> None:
        times.append(file.write(b"x"))
        started.set()
        go_on.wait(10)

    def after(file: BinaryIO) -> None:
        times.append(0)

    bundles = make(slow=slow, after=after)
    bundles.collect()
    await asyncio.to_thread(started.wait, 10)
    bundles.collect()
    go_on.set()
    assert (await left(bundles, "Collecting"))["status"] == "Collected"
    assert times == [1, 1, 0], "the first one went no further than the member that it was at"


async def test_a_full_disk_ends_it_and_leaves_nothing(make: Make, tmp_path: Path) -> None:
    def full(file: BinaryIO) -> None:
        raise OSError(28, "No space left on device")

    bundles = make(flows=full)
    bundles.collect()
    assert (await left(bundles, "Collecting"))["status"] == "None"
    assert bundles.archive is None
    assert os.listdir(tmp_path / "disk") == []


async def test_what_is_deleted_is_gone(make: Make, tmp_path: Path) -> None:
    bundles = make()
    bundles.collect()
    await left(bundles, "Collecting")
    assert os.listdir(tmp_path / "disk") == [], "not even a process that is killed leaves a file"
    made = bundles.archive
    bundles.clear()
    assert (bundles.state()["status"], bundles.archive) == ("None", None)
    assert made is not None
    assert made.file.closed


def test_logs_are_those_of_the_process_not_older_than_asked_for(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(archive, "LOG_BYTES", 4)
    for name, time in (("a.log", 300), ("a.log.1", 200), ("a.log.2", 100), ("a.logs", 300), ("b.log", 300)):
        (tmp_path / name).write_text(f"123{name}"[-6:])
        os.utime(tmp_path / name, (time, time))
    found = archive.logs("agent", [tmp_path / "a.log", tmp_path / "none.log"], 200)
    assert list(found) == ["logs/agent/a.log", "logs/agent/a.log.1"]
    with (tmp_path / "out").open("ab") as out:
        found["logs/agent/a.log"](out)
    assert (tmp_path / "out").read_text() == ".log", "of each file the end"


def test_of_a_compressed_log_the_beginning_can_be_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(archive, "LOG_BYTES", 4)
    (tmp_path / "old.log.gz").write_text("123456")
    found = archive.logs("agent", [tmp_path / "old.log.gz"], 0)
    with (tmp_path / "out").open("ab") as out:
        found["logs/agent/old.log.gz"](out)
    assert (tmp_path / "out").read_text() == "1234"


@pytest.mark.parametrize(("text", "seconds"), [("1h30m", 5400), ("1.5s", 1.5), ("20ms", 0.02), ("0", 0)])
def test_durations(text: str, seconds: float) -> None:
    assert duration(text) == pytest.approx(seconds)


@pytest.mark.parametrize("text", ["1", "h", "-1h", "1h ", "soon"])
def test_what_is_no_duration(text: str) -> None:
    with pytest.raises(ValueError, match="is not of the form 1h30m"):
        duration(text)


async def test_of_many_that_are_asked_for_in_a_row_only_the_last_costs_anything() -> None:
    asked = []

    async def contents(oldest: float) -> archive.Members:
        asked.append(oldest)
        return {}

    bundles = SupportBundles("agent", contents)
    for _ in range(100):
        bundles.collect()
    assert (await left(bundles, "Collecting"))["status"] == "Collected"
    assert len(asked) == 1
    await bundles.close()

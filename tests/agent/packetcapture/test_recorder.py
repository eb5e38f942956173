"""However a capture ends, its file is readable and its counts are exact."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from agent.features.packetcapture import files, recorder
from agent.features.packetcapture.recorder import Job, Outcome, Progress
from tests.agent.packetcapture.wire import DEVICE, Frame, tshark, veth_pair
from tests.support.ovs import run
from tests.support.smalldisk import small_disk

pytestmark = pytest.mark.lab


@pytest.fixture
def sock() -> Iterator[socket.socket]:
    with veth_pair() as made:
        yield made


def queued(sock: socket.socket, path: Path, count: int, **changes: Any) -> Iterator[Progress]:
    """Start a capture of a million packets, and send ``count`` before it reads any."""
    job = Job(DEVICE, "shop/web", "udp", str(path), 1_000_000, 60, 1 << 30)
    reports = recorder.record(msgspec.structs.replace(job, **changes))
    assert next(reports).outcome is None
    frame = Frame(size=1001).encode()
    for _ in range(count):
        sock.send(frame)
    return reports


def finish(reports: Iterator[Progress], path: Path) -> Progress:
    *_, last = reports
    assert path.stat().st_size == last.size
    assert files.repair(path) == last.captured
    assert path.stat().st_size == last.size, "there was nothing to repair"
    return last


def test_the_first_packets_are_kept_with_their_times(sock: socket.socket, tmp_path: Path) -> None:
    path, before = tmp_path / "a", time.time()
    assert finish(queued(sock, path, 5, number=3), path).outcome is Outcome.COMPLETE
    found = tshark(path.read_bytes(), "frame.time_epoch", "frame.interface_name", "frame.len")
    assert [each[1:] for each in found] == [("shop/web", "1035")] * 3
    assert before <= float(found[0][0]) <= time.time()


def test_a_timeout_keeps_queued_packets_and_counts_dropped_ones(
    sock: socket.socket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recorder, "BUFFER", 50_000)
    last = finish(queued(sock, tmp_path / "a", 500, timeout=1), tmp_path / "a")
    assert (last.outcome, last.captured + last.dropped) == (Outcome.TIMEOUT, 500)
    assert 0 < last.captured < 500


def test_the_file_stays_within_its_limit(sock: socket.socket, tmp_path: Path) -> None:
    last = finish(queued(sock, tmp_path / "a", 50, max_bytes=20_000), tmp_path / "a")
    assert (last.outcome, last.captured) == (Outcome.SIZE_LIMIT, 18)
    assert last.size <= 20_000


def test_a_full_disk_leaves_whole_packets(sock: socket.socket, tmp_path: Path) -> None:
    with small_disk(tmp_path / "disk", pages=4) as disk:
        last = finish(queued(sock, disk.path / "a", 50), disk.path / "a")
        assert len(tshark((disk.path / "a").read_bytes(), "frame.len")) == last.captured == 15
    assert last.outcome is Outcome.ERROR
    assert last.error.startswith("No space left on device; free disk space")


def test_packets_outlive_their_interface(sock: socket.socket, tmp_path: Path) -> None:
    reports = queued(sock, tmp_path / "a", 7)
    run("ip", "link", "del", DEVICE)
    last = finish(reports, tmp_path / "a")
    assert (last.outcome, last.captured) == (Outcome.DEVICE_GONE, 7)


@pytest.mark.parametrize(
    "tail", [b"", b"\x06", b"\x06\0\0\0\x40\0\0\0cut", bytes(4096), b"\xff" * 64], ids=len
)
def test_repair_removes_a_damaged_end(sock: socket.socket, tmp_path: Path, tail: bytes) -> None:
    path = tmp_path / "a"
    finish(queued(sock, path, 2, number=2), path)
    whole = path.read_bytes()
    path.write_bytes(whole + tail)
    assert (files.repair(path), path.read_bytes()) == (2, whole)

"""A restarted agent resumes the export where the previous one stopped."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from agent.features.flowexport import checkpoint
from agent.features.flowexport.checkpoint import Checkpoint, CheckpointFile
from agent.features.flowexport.connection import Connection
from agent.features.flowexport.history import Rules
from tests.agent.flowexport.parts import ALLOWED, POD, Parts, packed
from tests.agent.flowexport.test_records import rule
from tests.support.smalldisk import file_size_limit


def find(parts: Parts, port: int, start: float, octets: int, state: str = "TIME_WAIT") -> None:
    server = packed("192.0.2.9")
    connection = Connection((6, packed(POD), port, server, 80), server, 80, start)
    parts.tracker.admit(connection, ALLOWED, 0, False, lambda _: None)
    parts.tracker.update(connection, (1, octets, 0, 0), state)


def deltas(parts: Parts) -> dict[int, int]:
    return {flow.source_transport_port: flow.octet_delta_count for flow in parts.due()}


def test_each_byte_is_exported_once(tmp_path: Path) -> None:
    exported, pending, still_open, reused, unseen = range(1, 6)
    old, file = Parts(), CheckpointFile(tmp_path, "collector")
    start = old.tracker.since = old.tracker.now = time.monotonic() - 10
    find(old, exported, start, 100)
    assert deltas(old) == {}
    find(old, pending, start, 200)
    find(old, still_open, start, 300, "ESTABLISHED")
    find(old, reused, start, 400, "ESTABLISHED")
    assert deltas(old) == {exported: 100, still_open: 300, reused: 400}
    file.save(old.backlog.checkpoint(start + 1))

    new = Parts()
    new.backlog.previous = file.load()
    for port, octets in (exported, 100), (pending, 200), (still_open, 330):
        find(new, port, start, octets)
    find(new, reused, start + 5, 440)
    find(new, unseen, start + 5, 500)
    assert deltas(new) | deltas(new) == {pending: 200, still_open: 30, reused: 440, unseen: 500}


@pytest.mark.parametrize("fault", ["old", "reboot", "damaged", "full disk"])
def test_an_unreliable_checkpoint_is_ignored(
    tmp_path: Path, fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = CheckpointFile(tmp_path, "collector")
    file.save(Checkpoint(time.monotonic() - (601 if fault == "old" else 0)))
    if fault == "reboot":
        (tmp_path / "boot").write_text("another")
        monkeypatch.setattr(checkpoint, "BOOT_ID", tmp_path / "boot")
    elif fault == "damaged":
        (tmp_path / "flow-export" / "collector").write_bytes(b"\x83")
    elif fault == "full disk":
        with file_size_limit(5):
            file.save(Checkpoint(time.monotonic()))
    assert file.load() == Checkpoint()


def test_older_connections_get_only_rules_that_kept_their_id() -> None:
    rules, before = Rules([("kept", 2), ("deleted", 3)]), time.monotonic() - 1
    rules.follow("kept", rule("kept"), 2)
    rules.follow("new", rule("new"), 3)
    assert [(found := rules.at(number, before)) and found.policy for number in (2, 3)] == ["kept", None]

"""Damaged files, malformed messages and failed requests do not affect other policies."""

from __future__ import annotations

import asyncio
import errno
import os
from contextlib import closing
from pathlib import Path

import pytest

from agent.core.policies import wire
from agent.core.policies.cache import RuleCache
from agent.core.policies.journal import Journal
from agent.core.policies.namefile import NameFile
from agent.core.policies.objects import Kind
from agent.core.policies.reconcile import Realization, Reconciler
from agent.core.policies.report import Reporter
from agent.core.policies.stream import decode
from client.errors import ApiError, ConnectionFailed
from tests.agent.policies.support import Datapath, group_message, pod_interface, policy_message, store_of
from tests.support.patience import stretched


def replayed(directory: Path) -> list[str]:
    return [event.name for event in Journal(directory).read()]


@pytest.mark.parametrize("record", [b"", b"+X", b"?P", b"~P", b"+P\xff", b"+A\xff", b"~A\xff", b"-P\xff"])
def test_replay_skips_only_an_invalid_record(
    tmp_path: Path, record: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    with closing(Journal(tmp_path)) as journal:
        journal.append([b"-Pbefore", record, b"-Pafter"])
    assert replayed(tmp_path) == ["before", "after"]
    assert "journal-00000001" in caplog.text


def test_replay_continues_after_an_unreadable_file(tmp_path: Path) -> None:
    (tmp_path / "journal-00000001").mkdir()
    with closing(Journal(tmp_path)) as journal:
        journal.append([b"-Pafter"])
    assert replayed(tmp_path) == ["after"]


@pytest.mark.parametrize("can_truncate", [True, False])
def test_a_partial_write_does_not_hide_later_records(tmp_path: Path, can_truncate: bool) -> None:
    def fail(*_: object) -> None:
        raise OSError(errno.EIO, "Input/output error")

    def write_partially(descriptor: int, data: bytes) -> None:
        os.writev(descriptor, [data[:9]])
        fail()

    with closing(Journal(tmp_path)) as journal:
        journal.append([b"-Pbefore"])
        with pytest.MonkeyPatch.context() as patch, pytest.raises(OSError, match="Input/output"):
            patch.setattr(os, "write", write_partially)
            if not can_truncate:
                patch.setattr(os, "ftruncate", fail)
            journal.append([b"-Plost"])
        journal.append([b"-Pafter"])
    assert replayed(tmp_path) == ["before", "after"]


@pytest.mark.parametrize("content", [b"", b"[]", b'{"ns": {"a.test": ["192.0.2.1", "no address"]}}'])
def test_a_damaged_name_file_gives_no_addresses(
    tmp_path: Path, content: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "names-by-namespace.json").write_bytes(content)
    assert NameFile(tmp_path / "names.json").load_scoped() == []
    assert "names-by-namespace.json" in caplog.text


@pytest.mark.parametrize("raw", [b"\x0a\x05a", b"\x0a\x01\xff"], ids=["truncated", "invalid content"])
def test_malformed_metadata_is_a_wire_error(raw: bytes) -> None:
    with pytest.raises(wire.WireError, match="metadata"):
        wire.metadata(raw)


async def test_a_rule_that_cannot_be_resolved_keeps_its_flows_and_is_reported() -> None:
    pods = store_of(pod_interface("ns", "a", 1, "10.0.0.1"), pod_interface("ns", "b", 2, "10.0.0.2"))

    def interfaces(namespace: str, name: str):
        if name == "broken":
            raise RuntimeError("lookup failed")
        return pods.for_pod(namespace, name)

    def put(kind: Kind, message: bytes) -> None:
        cache.put(kind, decode(kind, message))

    def select(group: str, *names: str) -> None:
        kind = Kind.APPLIED_TO_GROUP
        put(kind, group_message(kind, group, [{"pod": ("ns", name)} for name in names]))

    async def reconcile() -> dict[str, str]:
        return {each.policy: each.failure for each in (await reconciler.run_once()).realized}

    cache, datapath = RuleCache(), Datapath()
    reconciler = Reconciler(cache, datapath, datapath.commit, interfaces, frozenset({4}))
    rules = [{"direction": "In", "blocks": [("10.1.0.0/16", [])]}]
    select("first", "a")
    put(Kind.NETWORK_POLICY, policy_message("p", rules, ["first"]))
    assert await reconcile() == {"p": ""}
    installed = dict(datapath.committed)

    select("first", "a", "broken")
    select("second", "b")
    put(Kind.NETWORK_POLICY, policy_message("q", rules, ["second"]))
    failures = await reconcile()
    assert "lookup failed" in failures["p"]
    assert failures["q"] == ""
    assert installed.items() < datapath.committed.items()

    select("first", "a")
    assert await reconcile() == {"p": ""}


@pytest.mark.parametrize("error", [ConnectionFailed("reset"), ApiError.from_body(500, "", b"", "/")])
async def test_a_failed_report_is_sent_again(error: Exception) -> None:
    attempts: asyncio.Queue[object] = asyncio.Queue()
    errors = [error]

    class Controller:
        async def request(self, *_: object, body: object, **__: object) -> None:
            attempts.put_nowait(body)
            if errors:
                raise errors.pop()

    async def connect() -> Controller:
        return Controller()

    reporter = Reporter("n", connect, lambda _: True)
    async with asyncio.timeout(stretched(30)), asyncio.TaskGroup() as tasks:
        running = tasks.create_task(reporter.run())
        reporter.put([Realization("p", 1, "")])
        first = await attempts.get()
        assert reporter.reported == 0
        reporter.reset()  # ends the backoff
        assert await attempts.get() == first
        assert reporter.reported == 1
        running.cancel()

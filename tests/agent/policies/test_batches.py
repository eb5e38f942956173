"""A batch reaches the cache, the disk and the switch as a whole."""

from __future__ import annotations

import asyncio

from agent.core.policies import wire
from agent.core.policies.objects import Kind
from agent.core.policies.stream import Deleted, Marker, Put, Snapshot, WatchStream
from apis.controlplane.holds import Checkpoint
from runtime.pace import Pace
from tests.agent.policies.support import added, bookmark, deleted, group_message, marker, policy_message
from tests.agent.policies.test_fairness import Node

TARGETS = Kind.APPLIED_TO_GROUP
END = Checkpoint().frame()


def kinds(items):
    return [type(each) for each in items]


def test_an_incomplete_batch_is_withheld_and_requested_again():
    stream = WatchStream(Kind)
    assert kinds(stream.feed(END + bookmark("1"))) == [Snapshot, Checkpoint]
    part = deleted(TARGETS, "blue", "2") + marker("a", "p", "u") + bookmark("2")
    assert (stream.feed(part), stream.version) == ([], "1")

    stream = WatchStream(Kind, stream.version, batched=stream.batched)
    assert stream.feed(part + added(TARGETS, group_message(TARGETS, "green", [], "3"))) == []
    assert (kinds(stream.feed(END)), stream.version) == ([Deleted, Marker, Put, Checkpoint], "3")


def test_a_new_stream_from_an_older_controller_is_not_withheld():
    stream = WatchStream(Kind, batched=True)
    assert kinds(stream.feed(bookmark("1") + deleted(TARGETS, "blue", "2"))) == [Snapshot, Deleted]


async def test_a_relabelled_pods_new_policies_skip_the_backlog(tmp_path):
    node = Node(tmp_path, rules_per_round=1)
    node.put("a1", "a2", "a3")
    await node.controller.apply([Marker("a", "p", "u"), Checkpoint()])
    assert set(await node.round()) == {"a1", "a2", "a3"}


async def test_no_commit_can_see_a_pod_between_two_policies(tmp_path, monkeypatch):
    monkeypatch.setattr(Pace, "due", lambda _: True)
    node = Node(tmp_path)

    def group(name, *members):
        raw = group_message(TARGETS, name, members)
        return Put(TARGETS, wire.group(TARGETS, raw), raw)

    async def move(old, new):
        await node.controller.apply([group(old), group(new, {"pod": ("a", "p")}), Checkpoint()])

    async def relabel():
        for pause in range(12):
            await move(*(("blue", "green") if pause % 2 else ("green", "blue")))
            for _ in range(pause):
                await asyncio.sleep(0)

    async def reconcile():
        while not moving.done():
            await node.round()

    for name in ("blue", "green"):
        node.cache.put(Kind.NETWORK_POLICY, wire.policy(policy_message(name, [{"direction": "In"}], [name])))
    await move("blue", "green")
    await node.round()
    seen = set()
    async with asyncio.TaskGroup() as tasks:
        moving = tasks.create_task(relabel())
        tasks.create_task(reconcile())
        while not moving.done():
            if node.reconciler.whole.is_set():
                seen.add(tuple(rule.policy.name for rule in node.datapath.wanted.values() if rule.isolated))
            await asyncio.sleep(0)
    node.controller.disk.close()
    assert seen == {("blue-source",), ("green-source",)}

"""A round rests now and then, and the controller's events go on meanwhile."""

from __future__ import annotations

import asyncio

import pytest

from agent.core.policies import reconcile
from agent.core.policies.cache import RuleCache
from agent.core.policies.objects import Kind
from agent.core.policies.stream import decode
from tests.agent.policies.support import Datapath, group_message, pod_interface, policy_message, store_of


async def test_a_policy_edited_during_its_round_keeps_rules_and_is_reported_when_in_force(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cache, datapath, pods = RuleCache(), Datapath(), store_of(pod_interface("ns", "a", 1, "10.0.0.1"))
    reconciler = reconcile.Reconciler(cache, datapath, datapath.commit, pods.for_pod, frozenset({4}))
    kind = Kind.APPLIED_TO_GROUP
    cache.put(kind, decode(kind, group_message(kind, "t", [{"pod": ("ns", "a")}])))

    def edit(generation: int) -> None:
        rule = {"direction": "In", "blocks": [(f"10.{generation}.0.0/16", [])]}
        message = policy_message("p", [rule], ["t"], generation=generation)
        cache.put(Kind.NETWORK_POLICY, decode(Kind.NETWORK_POLICY, message))

    async def after_a_round() -> tuple[list[int], list[str]]:
        told = [each.generation for each in (await reconciler.run_once()).realized]
        return told, [str(peer) for rule in datapath.committed.values() for peer in rule.sources]

    edit(1)
    assert await after_a_round() == ([1], ["10.1.0.0/16"])
    monkeypatch.setattr("runtime.pace.SLICE_SECONDS", -1.0)
    edit(2)
    asyncio.get_running_loop().call_soon(edit, 3)
    assert await after_a_round() == ([], ["10.1.0.0/16"])
    assert await after_a_round() == ([3], ["10.3.0.0/16"])


async def test_a_failed_commit_does_not_end_rules_whose_successors_wait_for_a_group() -> None:
    cache, datapath, pods = RuleCache(), Datapath(), store_of(pod_interface("ns", "a", 1, "10.0.0.1"))
    reconciler = reconcile.Reconciler(cache, datapath, datapath.commit, pods.for_pod, frozenset({4}))

    def put(kind: Kind, message: bytes) -> None:
        cache.put(kind, decode(kind, message))

    put(Kind.APPLIED_TO_GROUP, group_message(Kind.APPLIED_TO_GROUP, "t", [{"pod": ("ns", "a")}]))
    put(
        Kind.NETWORK_POLICY,
        policy_message("p", [{"direction": "In", "blocks": [("10.1.0.0/16", [])]}], ["t"]),
    )
    await reconciler.run_once()
    put(Kind.NETWORK_POLICY, policy_message("p", [{"direction": "In", "groups": ["g"]}], ["t"], generation=2))
    datapath.fail_next = 1
    with pytest.raises(ConnectionError):
        await reconciler.run_once()
    assert (await reconciler.run_once()).realized == []
    assert [str(peer) for rule in datapath.committed.values() for peer in rule.sources] == ["10.1.0.0/16"]
    put(Kind.ADDRESS_GROUP, group_message(Kind.ADDRESS_GROUP, "g", []))
    assert [each.generation for each in (await reconciler.run_once()).realized] == [2]
    assert not [peer for rule in datapath.committed.values() for peer in rule.sources]

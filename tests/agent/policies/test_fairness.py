"""One Namespace's policies neither hold up another's nor take all conjunction ids."""

from __future__ import annotations

from pathlib import Path
from typing import Any, NoReturn

import pytest

from agent.config.limits import NamespaceLimits
from agent.core.policies import wire
from agent.core.policies.controller import PolicyController
from agent.core.policies.objects import Kind
from agent.net.model import OFPort
from runtime.tasks import Supervisor
from tests.agent.policies.support import Datapath, group_message, pod_interface, policy_message, store_of
from tests.support.waiting import eventually


async def no_controller() -> NoReturn:
    raise OSError("there is no controller")


class Node:
    """The Namespaces a and b have one Pod each."""

    def __init__(self, directory: Path, **limits: int) -> None:
        self.datapath = Datapath()
        self.controller = PolicyController(
            node="n",
            directory=directory,
            connect=no_controller,
            flows=self.datapath,
            commit=self.datapath.commit,
            interfaces=store_of(
                pod_interface("a", "p", 1, "10.0.0.1"), pod_interface("b", "p", 2, "10.0.0.2")
            ),
            families=frozenset({4}),
            limits=NamespaceLimits(**limits),
        )
        self.cache, self.reconciler = self.controller.cache, self.controller.reconciler
        for namespace in "ab":
            self.select(namespace, {"pod": (namespace, "p")})

    def select(self, group: str, *members: dict[str, Any]) -> None:
        kind = Kind.APPLIED_TO_GROUP
        self.cache.put(kind, wire.group(kind, group_message(kind, group, members)))

    def put(self, *names: str, generation: int = 1) -> None:
        """The first letter of a policy's name is its Namespace."""
        rules = [{"direction": "In", "blocks": [("10.1.0.0/16", [])]}]
        for name in names:
            raw = policy_message(name, rules, [name[0]], generation=generation)
            message = wire.pb.NetworkPolicy.FromString(raw)
            message.sourceRef.namespace = name[0]
            self.cache.put(Kind.NETWORK_POLICY, wire.policy(message.SerializeToString()))

    async def round(self) -> dict[str, str]:
        return {each.policy: each.failure for each in (await self.reconciler.run_once()).realized}


async def test_a_policy_does_not_wait_for_another_namespaces_burst(tmp_path: Path) -> None:
    node = Node(tmp_path, rules_per_round=2)
    node.put("a1", "a2", "a3", "a4", "a5", "b1")
    assert set(await node.round()) == {"a1", "a2", "b1"}
    assert node.cache.backlog.usage() == (3, 2, 3)
    node.put("b2")
    assert set(await node.round()) == {"a3", "a4", "b2"}
    assert set(await node.round()) == {"a5"}
    assert not node.cache.has_dirty


@pytest.mark.parametrize("change", ["edit", "deletion", "relabelled Pod"])
async def test_no_change_overtakes_a_new_policy_of_its_namespace(tmp_path: Path, change: str) -> None:
    node = Node(tmp_path, rules_per_round=1)
    node.put("a1", "a2", "a3")
    await node.round()
    if change == "edit":
        node.put("a1", generation=2)
    elif change == "deletion":
        node.cache.remove(Kind.NETWORK_POLICY, "a1")
    else:
        node.select("a")
    assert set(await node.round()) >= {"a2", "a3"}


async def test_waiting_policies_do_not_count_as_realized(tmp_path: Path) -> None:
    node, supervisor = Node(tmp_path, rules_per_round=1), Supervisor()
    node.put(*(f"a{number}" for number in range(20)))
    node.controller.start_reconciling(supervisor)
    assert await node.controller.readiness.wait_realized(60)
    assert len(node.datapath.committed) == 20
    await supervisor.close()


async def test_a_rule_past_the_limit_only_isolates_until_there_is_room(tmp_path: Path) -> None:
    node = Node(tmp_path, rules=1)
    node.put("a1", "a2", "b1")
    failures = await node.round()
    assert (failures["a1"], failures["b1"]) == ("", "")
    assert "limit of 1 rules on this Node" in failures["a2"]
    [closed] = [rule for rule in node.datapath.committed.values() if rule.policy.uid == "a2"]
    assert (closed.action, closed.isolated) == (None, {OFPort(1)})
    node.cache.remove(Kind.NETWORK_POLICY, "a1")
    await node.round()
    node.reconciler.retry()
    assert await node.round() == {"a2": ""}
    assert all(rule.action for rule in node.datapath.committed.values())


async def test_rules_from_before_a_restart_stay_whatever_the_limit(tmp_path: Path) -> None:
    node = Node(tmp_path, rules=1, rules_per_round=1)
    node.put("a1", "a2")
    await node.reconciler.stage()
    assert [bool(rule.action) for rule in node.datapath.wanted.values()] == [True, True]


async def test_a_restart_does_not_admit_rules_past_the_limit(tmp_path: Path) -> None:
    node = Node(tmp_path, rules=1)
    node.put("a1", "a2")
    node.reconciler.was_installed = lambda rule_id: rule_id == node.cache.policies["a2"].rules[0].id
    await node.reconciler.stage()
    allows = {rule.policy.uid: bool(rule.action) for rule in node.datapath.wanted.values()}
    assert allows == {"a1": False, "a2": True}
    assert node.reconciler.needs_retry


async def test_a_rule_that_found_no_room_is_retried_without_another_event(tmp_path: Path) -> None:
    node, supervisor = Node(tmp_path, rules=1), Supervisor()
    node.put("a1", "a2")
    await node.round()
    node.cache.remove(Kind.NETWORK_POLICY, "a1")
    node.controller.start_reconciling(supervisor)
    await eventually(
        lambda: [bool(rule.action) for rule in node.datapath.committed.values()] == [True], timeout=15
    )
    await supervisor.close()

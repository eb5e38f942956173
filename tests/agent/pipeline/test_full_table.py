"""A table that needs more OpenFlow priorities than it has."""

from __future__ import annotations

import random
from dataclasses import replace
from pathlib import Path

import pytest

from agent.net.model import Action, Direction, PolicyReference, PolicyRule, Precedence, ServicePort
from tests.agent.pipeline.nodes import ip, rule
from tests.agent.pipeline.oracle import passes
from tests.agent.pipeline.test_policy_flows import Declared

PODS = {"a": [1], "b": [2], "c": [3], "d": [4], "": [1, 2, 3, 4]}  # OVS ports by Namespace


def baseline(namespace: str, priority: float, index: int, action: Action, port: int = 80) -> PolicyRule:
    name, place = f"{namespace}/{priority}/{index}", (253, priority, index)
    ports = (ServicePort("TCP", port),)
    made = rule(
        name, Direction.INGRESS, ["10.0.0.1"], PODS[namespace], ports, action=action, precedence=place
    )
    return replace(made, policy=PolicyReference("AntreaNetworkPolicy", namespace, "p", "uid"))


class Node(Declared):
    def __init__(self, run_dir: Path) -> None:
        super().__init__(run_dir)
        self.requested: dict[str, PolicyRule] = {}
        self._declared: dict[str, PolicyRule | None] = {}
        self.flows.on_rule = lambda rule_id, rule, _: self._declared.update({rule_id: rule})

    async def apply(self, rules: list[PolicyRule]) -> list[PolicyRule]:
        """Return the rules that have failed."""
        before, self.requested = self.requested, {each.id: each for each in rules}
        for each in rules:
            if before.get(each.id) != each:
                self.flows.set(each)
        for rule_id in before.keys() - self.requested.keys():
            self.flows.delete(rule_id)
        await self.flows.complete()
        return [each for each in rules if self.flows.failures(each.id)]

    def installed(self) -> list[PolicyRule]:
        """Return the declared rules, ordered by the priorities of their flows. In a tie, Allow wins."""
        found = []
        for each in filter(None, self._declared.values()):
            priority = self.programmer.flows(f"rule/{each.id}")[-1].priority
            found.append(replace(each, precedence=Precedence(253, -priority, each.action is Action.DROP)))
        return found


def allows(rules: list[PolicyRule], pod: int, port: int) -> bool:
    return passes(rules, ip("10.0.0.1"), ip("10.0.0.2"), pod, "TCP", port)


async def test_namespaces_use_the_same_priorities(tmp_path: Path) -> None:
    rules = [baseline(name, 10 + n, i, Action.DROP) for n, name in enumerate("abcd") for i in range(150)]
    assert await Node(tmp_path).apply(rules) == []


async def test_only_the_namespace_that_fills_a_table_fails_and_it_recovers(tmp_path: Path) -> None:
    node = Node(tmp_path)
    many = [baseline("a", 10, index, Action.DROP) for index in range(171)]
    assert await node.apply(many) == []
    others = [baseline("", 20, 0, Action.DROP), baseline("b", 30, 0, Action.DROP)]
    assert await node.apply(many + others) == many[168:]
    assert "All 171 OpenFlow priorities" in str(node.flows.failures(many[-1].id))
    assert node.flows.priority_usage(baseline=True) == (171, 171, 171)
    assert await node.apply(many[2:] + others) == []


async def test_staged_rules_take_no_room_from_enforced_ones(tmp_path: Path) -> None:
    staged = [replace(baseline("a", 1, index, Action.DROP), staged=True) for index in range(100)]
    enforced = [baseline("a", 2, index, Action.ALLOW) for index in range(100)]
    assert await Node(tmp_path).apply(staged + enforced) == staged


@pytest.mark.parametrize("cluster_rules", [0, 5, 85, 200])
async def test_nothing_opens_and_installed_rules_decide_as_written(
    tmp_path: Path, cluster_rules: int
) -> None:
    chance, node = random.Random(cluster_rules), Node(tmp_path)
    owners = [""] * cluster_rules + ["a"] * 220 + ["b"] * 40 + ["c"] * 3
    pool = [
        baseline(owner, chance.uniform(1, 20), 0, chance.choice((Action.ALLOW, Action.DROP)), n % 50 + 1)
        for n, owner in enumerate(owners)
    ]
    for count in (len(pool), 240, 171, len(pool)):
        rules = chance.sample(pool, count)
        failed = await node.apply(rules)
        assert count > 171 or not failed
        assert cluster_rules > 85 or all(each.policy.namespace for each in failed)
        installed = node.installed()
        for port in range(1, 51):
            written = [each for each in rules if each.services[0].port == port]
            actual = [each for each in installed if each.services[0].port == port]
            for namespace in "abc":
                [pod] = PODS[namespace]
                matching = (each for each in written if each.policy.namespace in ("", namespace))
                decider = min(matching, key=lambda each: each.precedence or (), default=None)
                if decider not in failed or not allows(written, pod, port):
                    assert allows(actual, pod, port) == allows(written, pod, port)

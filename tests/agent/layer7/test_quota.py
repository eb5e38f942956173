"""How Namespaces and cluster-scoped policies share a node's layer 7 rules."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from agent.config.limits import NamespaceLimits
from agent.core.suricata.settings import EventLog
from agent.datapath.pipeline.client import ConjunctionIds, FlowProgrammer
from agent.features.layer7.engine import Engine
from agent.features.layer7.inspection import Inspection, VlanIds
from agent.net.model import NodeConfig, PolicyRule
from runtime.quota import Usage
from tests.agent.layer7.test_rules import message
from tests.agent.policies.test_native import Node

LIMITS = NamespaceLimits(layer7_rules=2, layer7_node_rules=4, layer7_reserved_rules=1)


class Agent:
    """A rule's ID is its Namespace followed by a digit; a digit alone is cluster-scoped."""

    def __init__(self, directory: Path, rule: PolicyRule, limits: NamespaceLimits = LIMITS) -> None:
        node = NodeConfig("n", (), (), "gw", "02:00:00:00:00:01", (), 2, 1)
        self._programmer = FlowProgrammer(directory / "none", node, directory)
        self._rule = rule
        self._vlans = VlanIds(directory / "layer7-vlans")
        engine = Engine(
            directory,
            EventLog(directory),
            lambda: asyncio.sleep(0),
            lambda: asyncio.sleep(0, True),
            lambda: None,
        )
        self.inspection = Inspection(self._programmer, ConjunctionIds(None), self._vlans, engine, limits)

    def add(self, names: str) -> str:
        for name in names.split():
            policy = replace(self._rule.policy, namespace=name[:-1])
            self.inspection.follow_rule(name, replace(self._rule, id=name, policy=policy))
        self._vlans.save()
        self._vlans.close()
        return self.enforced(names)

    def enforced(self, names: str) -> str:
        return " ".join(name for name in names.split() if self._programmer.flows(f"layer7/{name}"))


@pytest.fixture
async def rule() -> PolicyRule:
    node = Node()
    node.reconciler.uninspected = lambda _: ""
    (found,), _ = await node.apply(message())
    return found


async def test_room_is_reserved_and_freed_room_is_shared_fairly(tmp_path: Path, rule: PolicyRule) -> None:
    agent, names = Agent(tmp_path, rule), "a1 a2 a3 b1 b2 c1 1 2"
    assert agent.add(names) == "a1 a2 b1 1"
    assert "at most 2 rules of one Namespace" in str(agent.inspection.trouble("a3"))
    assert "All 3 layer 7 rules that Namespaces share" in str(agent.inspection.trouble("c1"))
    assert agent.inspection.quota.usage() == Usage(used=4, capacity=4, namespace_max=2)
    agent.inspection.follow_rule("a1", None)
    assert agent.enforced(names) == "a2 b1 1 2"
    agent.inspection.follow_rule("1", None)
    assert agent.enforced(names) == "a2 b1 c1 2"


async def test_enforced_rules_survive_a_restart_with_lower_limits(tmp_path: Path, rule: PolicyRule) -> None:
    assert Agent(tmp_path, rule, NamespaceLimits()).add("a1 a2 a3") == "a1 a2 a3"
    assert Agent(tmp_path, rule).add("a4 1 a3 a2 a1 a5") == "1 a3 a2 a1"

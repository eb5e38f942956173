"""A rule in parts has the flows of the rule in one piece."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import rule_parts
from agent.datapath.pipeline.client import ConjunctionIds, FlowProgrammer, PolicyFlows
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.rule_flows import RuleFlows
from agent.net.model import Direction, PolicyRule, ServicePort
from tests.agent.pipeline.nodes import NODE1, rule


def of(peers: set[int], direction: Direction = Direction.INGRESS, port: int = 80) -> PolicyRule:
    # An address and its /32 are two peers with one flow.
    others = [f"10.0.{peer // 512}.{peer // 2 % 256}{'/32' * (peer % 2)}" for peer in peers]
    if direction is Direction.INGRESS:
        return rule("r", direction, others, [7], (ServicePort("TCP", port),), isolated=[7])
    return rule("r", direction, ["10.77.1.3"], others, (ServicePort("TCP", port),), isolated=["10.77.1.3"])


class Node:
    def __init__(self, run_dir: Path) -> None:
        self.programmer = FlowProgrammer("nowhere", NODE1, run_dir)
        self.rules = RuleFlows(self.programmer.builder(Category.NETWORK_POLICY), NODE1)
        self.parts = rule_parts.RuleParts(self.programmer)

    def wanted(self) -> set[Flow | None]:
        while self.parts.step():
            pass
        return set(map(self.programmer._desired.flow, self.programmer._desired.keys()))


RULES = st.builds(of, st.sets(st.integers(0, 20)), st.sampled_from(Direction), st.integers(80, 81))


@given(changes=st.lists(st.tuples(RULES | st.none(), st.integers(2, 3), st.integers(0, 15)), min_size=1))
def test_whatever_came_before_and_however_far_it_got(
    tmp_path_factory: pytest.TempPathFactory, changes: list[tuple[PolicyRule | None, int, int]]
) -> None:
    node = Node(tmp_path_factory.getbasetemp() / "rule-parts")
    others = node.wanted()
    with patch.object(rule_parts, "PART", 3):
        for last, number, steps in changes:
            if last is None:
                node.parts.drop("r")
            else:
                node.parts.want("r", last, partial(node.rules.rule, number=number))
            for _ in range(steps):
                node.parts.step()
        whole = set(node.rules.rule(last, number) if last else ())
        assert node.wanted() - others == whole == set(node.programmer.flows("r"))


def test_one_peer_less_costs_one_part(tmp_path: Path) -> None:
    node, sizes = Node(tmp_path), []

    def flows_of(part: PolicyRule) -> list[Flow]:
        sizes.append(len(part.sources))
        return node.rules.rule(part, 2)

    for peers, expected in ((3000, [2, 1000, 1000, 1000]), (2999, [2, 999])):
        sizes.clear()
        node.parts.want("r", of(set(range(peers))), flows_of)
        node.wanted()
        assert sizes == expected


@pytest.mark.parametrize("staged", [False, True])
async def test_all_parts_are_there_or_gone_before_anything_is_sent(tmp_path: Path, staged: bool) -> None:
    async def flows(part: int) -> list[set[Flow | None]]:
        node, seen = Node(tmp_path), []
        policies = PolicyFlows(node.programmer, NODE1, ConjunctionIds(None))
        with patch.object(rule_parts, "PART", part):
            policies.set(of(set(range(10))))
            policies.set(replace(of(set(range(5, 20))), id="other", staged=staged))
            for gone in ("", "r", "other"):
                policies.delete(gone)
                await policies.complete()
                seen.append(node.wanted())
        return seen

    assert await flows(3) == await flows(1000)

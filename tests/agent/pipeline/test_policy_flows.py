"""Rules as flows: what the recordings do not show."""

from __future__ import annotations

import random
from dataclasses import replace
from pathlib import Path

import pytest

from agent.core.policies.fallback import for_rejected
from agent.datapath.openflow.codec.text import format_actions, format_match
from agent.datapath.pipeline.building import Builder
from agent.datapath.pipeline.clauses import service_matches
from agent.datapath.pipeline.client import ConjunctionIds, FlowProgrammer, PolicyFlows, RulePriorities
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.rule_flows import BLOCK, RuleFlows
from agent.datapath.pipeline.tables import ANTREA_POLICY_INGRESS_RULE, Layout
from agent.net.model import Action, Direction, NodeConfig, PolicyRule, ServicePort
from apis.antrea.drops import DropReason
from tests.agent.pipeline.nodes import DUAL, IPV6, NODE1, ip, rule
from tests.support.drops import dropping

IN, OUT = Direction.INGRESS, Direction.EGRESS


def lines(node: NodeConfig, policy_rule: object, number: int | None) -> list[str]:
    layout = Layout.for_node(node)
    flows = RuleFlows(Builder(layout, 1, Category.NETWORK_POLICY), node).rule(policy_rule, number)  # type: ignore[arg-type]
    return sorted(flow.format(layout.names).split("table=", 1)[1] for flow in flows)


def test_without_ports_there_are_two_clauses() -> None:
    assert lines(NODE1, rule("r", IN, ["10.0.0.1"], [7]), 5) == [
        "IngressMetric, priority=200,ct_state=+new,ct_label=0x5/0xffffffff,ip "
        "actions=goto_table:ConntrackCommit",
        "IngressMetric, priority=200,ct_state=-new,ct_label=0x5/0xffffffff,ip "
        "actions=goto_table:ConntrackCommit",
        "IngressRule, priority=190,conj_id=5,ip actions=set_field:0x5->reg6,"
        "ct(commit,table=IngressMetric,zone=65520,exec(set_field:0x5/0xffffffff->ct_label))",
        "IngressRule, priority=200,ip,nw_src=10.0.0.1 actions=conjunction(5,1/2)",
        "IngressRule, priority=200,reg1=0x7 actions=conjunction(5,2/2)",
    ]


def test_each_family_has_its_own_action_zone_and_matches() -> None:
    found = lines(DUAL, rule("r", OUT, ["10.77.1.3", "fd00:77:1::3"], ["::/0"], (ServicePort("UDP", 53),)), 2)
    assert [line for line in found if line.startswith("EgressRule")] == [
        "EgressRule, priority=190,conj_id=2,ip actions=set_field:0x2->reg5,"
        "ct(commit,table=EgressMetric,zone=65520,exec(set_field:0x200000000/0xffffffff00000000->ct_label))",
        "EgressRule, priority=190,conj_id=2,ipv6 actions=set_field:0x2->reg5,"
        "ct(commit,table=EgressMetric,zone=65510,exec(set_field:0x200000000/0xffffffff00000000->ct_label))",
        "EgressRule, priority=200,ip,nw_src=10.77.1.3 actions=conjunction(2,1/3)",
        "EgressRule, priority=200,ipv6 actions=conjunction(2,2/3)",
        "EgressRule, priority=200,ipv6,ipv6_src=fd00:77:1::3 actions=conjunction(2,1/3)",
        "EgressRule, priority=200,udp,tp_dst=53 actions=conjunction(2,3/3)",
        "EgressRule, priority=200,udp6,tp_dst=53 actions=conjunction(2,3/3)",
    ]


def test_addresses_of_a_family_that_the_node_does_not_use_match_nothing() -> None:
    policy_rule = rule("r", OUT, ["10.77.1.3"], ["10.0.0.0/8", "0.0.0.0/0"], isolated=["10.77.1.3"])
    assert [line for line in lines(IPV6, policy_rule, 2) if "nw_" in line or ",ip " in line] == []


def test_isolation_alone() -> None:
    assert lines(NODE1, rule("r", OUT, isolated=["10.77.1.3", "fd00::3"], action=None), None) == [
        f"EgressDefaultRule, priority=200,ip,nw_src=10.77.1.3 {dropping(DropReason.POLICY_ISOLATION)}"
    ]


def test_what_is_logged_goes_to_the_agent_as_well() -> None:
    """An allowed packet goes on behind the tables; a copy of it takes the way to the agent."""
    found = lines(NODE1, rule("r", IN, ["10.0.0.1"], [7], isolated=[7], enable_logging=True), 5)
    assert [line for line in found if "goto_table:Output" in line] == [
        f"IngressDefaultRule, priority=200,reg1=0x7 {dropping(DropReason.POLICY_ISOLATION)},"
        "set_field:0x800/0x1800->reg0,"
        "set_field:0x400000/0x600000->reg0,set_field:0x2000000/0xfe000000->reg0,set_field:0x12/0xff->reg2,"
        "goto_table:Output",
        "IngressRule, priority=190,conj_id=5,ip actions=set_field:0x5->reg6,"
        "ct(commit,table=IngressMetric,zone=65520,exec(set_field:0x5/0xffffffff->ct_label)),"
        "set_field:0/0x1800->reg0,set_field:0x400000/0x600000->reg0,set_field:0x2000000/0xfe000000->reg0,"
        "set_field:0x11/0xff->reg2,goto_table:Output",
    ]
    silent = lines(NODE1, rule("r", IN, ["10.0.0.1"], [7], isolated=[7]), 5)
    assert len(found) == len(silent)


def test_copies_for_the_agent_are_made_by_groups() -> None:
    """Upstream's numbers and buckets (recorded: ovs-ofctl dump-groups)."""
    layout = Layout.for_node(NODE1)
    flows = RuleFlows(Builder(layout, 1, Category.NETWORK_POLICY), NODE1)
    up = "set_field:0x400000/0x600000->reg0,resubmit(,Output)"
    assert {
        group.number: [format_actions(bucket.actions, layout.names) for bucket in group.buckets]
        for group in flows.groups()
    } == {
        1: ["resubmit(,EgressRule)", up],
        2: ["resubmit(,EgressMetric)", up],
        3: ["resubmit(,IngressRule)", up],
        4: ["resubmit(,IngressMetric)", up],
    }


def test_ids_of_a_later_block_have_clauses_of_their_own() -> None:
    """A flow shared by more than 4,000 conjunctions would not fit into a message."""
    clauses = [
        line
        for line in lines(NODE1, rule("r", IN, ["10.0.0.1"], [7], (ServicePort("TCP", 80),)), 5 * BLOCK + 1)
        if "conjunction(" in line
    ]
    number = 5 * BLOCK + 1
    assert clauses == [
        f"IngressRule, priority=200,ip,reg11=0/0x5,nw_src=10.0.0.1 actions=conjunction({number},1/3)",
        f"IngressRule, priority=200,reg1=0x7,reg11=0/0x5 actions=conjunction({number},2/3)",
        f"IngressRule, priority=200,tcp,reg11=0/0x5,tp_dst=80 actions=conjunction({number},3/3)",
    ]


class Declared:
    """What PolicyFlows wants of a programmer that has no switch."""

    def __init__(self, run_dir: Path, node: NodeConfig = NODE1) -> None:
        self.programmer = FlowProgrammer(run_dir / "none", node, run_dir)
        self.priorities = RulePriorities()
        self.flows = PolicyFlows(self.programmer, node, ConjunctionIds(None), self.priorities)

    def priorities_of(self, rule_id: str) -> set[int]:
        """In the tables in which rules decide."""
        number = self.programmer.layout.number(ANTREA_POLICY_INGRESS_RULE)
        flows = self.programmer.flows(f"rule/{rule_id}")
        return {flow.priority for flow in flows if flow.table == number}


def drop(name: str, *place: float) -> PolicyRule:
    return rule(name, IN, ["10.0.0.1"], [7], (ServicePort("TCP", 80),), action=Action.DROP, precedence=place)


async def test_rules_that_make_room_are_declared_anew_as_a_whole(tmp_path: Path) -> None:
    declared = Declared(tmp_path)
    rules = [drop(f"r{number}", 250, 5 + number / 1000, 0) for number in range(300)]
    at_first = {}
    for one in random.Random(1).sample(rules, len(rules)):
        declared.flows.set(one)
        at_first[one.id] = declared.priorities_of(one.id)
    await declared.flows.complete()
    now = {one.id: declared.priorities_of(one.id) for one in rules}
    assert now == {one.id: {declared.priorities.of(one.id)} for one in rules}
    assert now != at_first, "some had to move"
    assert list(now.values()) == sorted(now.values(), key=min, reverse=True)


def test_a_rule_that_changes_its_tier_leaves_nothing_behind(tmp_path: Path) -> None:
    declared = Declared(tmp_path)
    declared.flows.set(drop("r", 250, 5, 0))
    declared.flows.set(drop("r", 253, 5, 0))
    assert declared.priorities_of("r") == set()
    assert {flow.priority for flow in declared.programmer.flows("rule/r")} == {130, 200}  # and its counter
    declared.flows.delete("r")
    assert declared.programmer.flows("rule/r") == ()


@pytest.mark.parametrize("was_there", [False, True])
async def test_a_rule_that_cannot_be_expressed_is_in_nobodys_way(tmp_path: Path, was_there: bool) -> None:
    """Others make room for others, where it stands or would stand."""
    declared = Declared(tmp_path)
    if was_there:
        declared.flows.set(drop("r", 250, 6, 0))
    backwards = (ServicePort("TCP", 80, 70),)
    with pytest.raises(ValueError, match="ports 80 to 70"):
        declared.flows.set(replace(drop("r", 250, 5.05, 0), services=backwards))
    for number in range(300):
        declared.flows.set(drop(f"r{number}", 250, 5 + number / 1000, 0))
    await declared.flows.complete()
    assert declared.priorities_of("r") == ({declared.priorities.of("r")} if was_there else set())
    assert not was_there or declared.priorities.of("r") < declared.priorities.of("r299")


def test_without_the_feature_gate_native_rules_are_refused(tmp_path: Path) -> None:
    declared = Declared(tmp_path, replace(NODE1, antrea_policy=False))
    with pytest.raises(ValueError, match="gate AntreaPolicy is off on this Node"):
        declared.flows.set(drop("r", 250, 5, 0))


@pytest.mark.parametrize(
    "service,version,expected",
    [
        (ServicePort(), 4, ["ip"]),
        (ServicePort(), 6, ["ipv6"]),
        (ServicePort("TCP"), 4, ["tcp"]),
        (ServicePort("TCP", 80), 6, ["tcp6,tp_dst=80"]),
        (ServicePort("UDP", 8000, 8003), 4, ["udp,tp_dst=0x1f40/0xfffc"]),
        (
            ServicePort("TCP", 80, src_port=1, src_end_port=2),
            4,
            ["tcp,tp_src=1,tp_dst=80", "tcp,tp_src=2,tp_dst=80"],
        ),
        (ServicePort("SCTP", 9000), 4, ["sctp,tp_dst=9000"]),
        (ServicePort("ICMP", icmp_type=8, icmp_code=0), 4, ["icmp,icmp_type=8,icmp_code=0"]),
        (ServicePort("ICMP"), 6, ["icmp6"]),
        (ServicePort("IGMP"), 4, ["ip,nw_proto=2"]),
        (ServicePort("IGMP"), 6, []),
        (ServicePort("IGMP", group=ip("224.0.0.1")), 4, ["ip,nw_dst=224.0.0.1,nw_proto=2"]),
        (ServicePort("unheard of", 80), 4, ["tcp,tp_dst=80"]),
    ],
)
def test_services(service: ServicePort, version: int, expected: list[str]) -> None:
    assert [format_match(match) for match in service_matches(service, version)] == expected


def test_without_the_feature_gate_a_substitute_drops_before_kubernetes_policies_allow(tmp_path: Path) -> None:
    declared = Declared(tmp_path, replace(NODE1, antrea_policy=False))
    substitute = next(each for each in for_rejected(drop("r", 250, 5, 0)) if each.precedence is None)
    declared.flows.set(substitute)
    names = declared.programmer.layout.names
    flows = "\n".join(flow.format(names) for flow in declared.programmer.flows("rule/r/closed"))
    assert "IngressRule, priority=205,tcp,tp_dst=80 actions=conjunction" in flows
    assert (
        f"IngressMetric, priority=200,reg0=0x400/0x400,reg3=0x2 {dropping(DropReason.POLICY_DROP)}" in flows
    )


def test_a_rule_that_fails_while_it_moves_leaves_no_flows_at_its_old_priority(tmp_path: Path) -> None:
    def fail(*_: object) -> None:
        raise OverflowError

    declared = Declared(tmp_path)
    declared.flows.set(drop("r", 250, 5, 0))
    assert declared.priorities_of("r")
    with pytest.MonkeyPatch.context() as patch, pytest.raises(OverflowError):
        patch.setattr(RuleFlows, "rule", fail)
        declared.flows.set(drop("r", 100, 5, 0))
    assert not declared.priorities_of("r")

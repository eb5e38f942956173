"""Rules about Services: to them (``toServices``), and at them (``appliedTo`` with a Service)."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from pathlib import Path

from agent.datapath.pipeline.building import Builder
from agent.datapath.pipeline.client import (
    ConjunctionIds,
    FlowProgrammer,
    GroupNumbers,
    PolicyFlows,
    RulePriorities,
)
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.rule_flows import BLOCK, RuleFlows
from agent.datapath.pipeline.tables import Layout
from agent.features.proxy.model import BalancedPort, Changes, Endpoint, Frontend, FrontendType, PortKey
from agent.features.proxy.service_flows import ServiceFlows
from agent.net.model import Action, Direction, IPAddress, NodeConfig, PolicyRule, ServiceName
from tests.agent.pipeline.nodes import DUAL, NODE1, ip, rule

IN, OUT = Direction.INGRESS, Direction.EGRESS
S, T = ServiceName("default", "s"), ServiceName("default", "t")


class Services:
    """Who knows the groups of Services, without flows of its own."""

    def __init__(self, groups: dict[ServiceName, set[int]]) -> None:
        self._groups = groups
        self._callbacks: list[Callable[[str, str], None]] = []

    def install_static(self) -> None: ...

    def set_node_addresses(self, addresses: Collection[IPAddress]) -> None: ...

    def apply(self, changes: Changes) -> None: ...

    def groups(self, namespace: str, service: str) -> frozenset[int]:
        return frozenset(self._groups.get(ServiceName(namespace, service), ()))

    def on_groups(self, callback: Callable[[str, str], None]) -> None:
        self._callbacks.append(callback)

    def change(self, service: ServiceName, *groups: int) -> None:
        self._groups[service] = set(groups)
        for callback in self._callbacks:
            callback(*service)


def to_services(*services: ServiceName, sources: object = ("10.77.1.4",), name: str = "r") -> PolicyRule:
    made = rule(name, OUT, sources, action=Action.DROP, precedence=(250, 5, 0))
    return replace(made, destinations=frozenset(services))


def at_services(*services: ServiceName, sources: object = ("198.51.100.0/24",)) -> PolicyRule:
    made = rule("r", IN, sources, action=Action.DROP, precedence=(250, 5, 0))
    return replace(made, destinations=frozenset(services))


def lines(node: NodeConfig, one: PolicyRule, number: int, groups: dict[ServiceName, set[int]]) -> list[str]:
    layout = Layout.for_node(node)
    flows = RuleFlows(Builder(layout, 2, Category.NETWORK_POLICY), node, Services(groups).groups)
    priorities = RulePriorities()
    priorities.set(one.id, one.direction.name, one.precedence)  # type: ignore[arg-type]
    return [flow.format(layout.names) for flow in flows.rule(one, number, priorities.of(one.id))]


def clauses(*arguments: object) -> list[str]:
    """What conjunctions are made of, without table and priority."""
    found = lines(*arguments)  # type: ignore[arg-type]
    return sorted(line.split("priority=14500,")[1] for line in found if "conjunction(" in line)


def test_a_service_has_several_groups() -> None:
    """Of two ports, two families, and of endpoints here and everywhere."""
    assert clauses(NODE1, to_services(S, T), 2, {S: {9, 7}, T: {8}}) == [
        "ip,nw_src=10.77.1.4 actions=conjunction(2,1/2)",
        "reg7=0x7 actions=conjunction(2,2/2)",
        "reg7=0x8 actions=conjunction(2,2/2)",
        "reg7=0x9 actions=conjunction(2,2/2)",
    ]


def test_a_rule_at_services_goes_by_who_began_the_connection() -> None:
    one = at_services(S, sources=["198.51.100.0/24", "0.0.0.0/0", "2001:db8::/32"])
    assert clauses(DUAL, one, 2, {S: {7}}) == [
        "ct_state=+new,ct_ipv6_src=2001:db8::/32,ipv6 actions=conjunction(2,1/2)",
        "ct_state=+new,ct_nw_src=198.51.100.0/24,ip actions=conjunction(2,1/2)",
        "ct_state=+new,ip actions=conjunction(2,1/2)",
        "reg7=0x7 actions=conjunction(2,2/2)",
    ]
    assert clauses(NODE1, at_services(S), BLOCK + 1, {S: {7}}) == [
        f"ct_state=+new,ct_nw_src=198.51.100.0/24,ip,reg11=0/0x1 actions=conjunction({BLOCK + 1},1/2)",
        f"reg7=0x7,reg11=0/0x1 actions=conjunction({BLOCK + 1},2/2)",
    ]


def test_packets_from_outside_to_services_meet_the_rules_wherever_they_go() -> None:
    def classified(node: NodeConfig) -> list[str]:
        layout = Layout.for_node(node)
        flows = RuleFlows(Builder(layout, 1, Category.NETWORK_POLICY), node).static()
        return [line for flow in flows if "priority=201" in (line := flow.format(layout.names))]

    everywhere = replace(NODE1, proxy=True, proxy_all=True)
    assert [line.partition("table=")[2] for line in classified(everywhere)] == [
        f"IngressSecurityClassifier, priority=201,{asked} actions=goto_table:AntreaPolicyIngressRule"
        for asked in ("reg4=0x80000/0x80000", "reg4=0x200000/0x200000")  # by NodePort, at an external address
    ]
    assert classified(replace(everywhere, antrea_policy=False)) == []
    assert classified(replace(NODE1, proxy=True)) == []


class Declared:
    """Rules that are wanted of a programmer that has no switch."""

    def __init__(self, run_dir: Path, groups: dict[ServiceName, set[int]]) -> None:
        self.services = Services(groups)
        self.programmer = FlowProgrammer(run_dir / "none", NODE1, run_dir)
        self.ids = ConjunctionIds(None)
        self.flows = PolicyFlows(self.programmer, NODE1, self.ids, RulePriorities(), services=self.services)

    def groups_of(self, name: str) -> set[str]:
        """The groups that a rule recognizes."""
        texts = [flow.format() for flow in self.programmer.flows(f"rule/{name}")]
        return {text.split("reg7=")[1].split()[0] for text in texts if "reg7=" in text}


async def test_when_groups_change_the_rules_about_that_service_are_declared_anew(tmp_path: Path) -> None:
    declared = Declared(tmp_path, {S: {7}, T: {8}})
    for name, services in {"s": [S], "t": [T], "both": [S, T]}.items():
        declared.flows.set(to_services(*services, name=name))
    untouched = declared.programmer.flows("rule/t")
    declared.services.change(S, 17, 18)
    await declared.flows.complete()
    assert declared.groups_of("s") == {"0x11", "0x12"}
    assert declared.groups_of("both") == {"0x8", "0x11", "0x12"}
    assert all(new is old for new, old in zip(declared.programmer.flows("rule/t"), untouched, strict=True))


async def test_a_rule_waits_for_its_service_under_its_id(tmp_path: Path) -> None:
    """Given no Service, nothing is wanted: what an earlier agent installed for the rule stays as it was."""
    declared = Declared(tmp_path, {})
    declared.flows.set(to_services(S))
    assert declared.programmer.flows("rule/r") == ()
    number = declared.ids.get("r")
    declared.services.change(S, 7)
    await declared.flows.complete()
    assert declared.groups_of("r") == {"0x7"}
    assert f"conj_id={number}" in "".join(flow.format() for flow in declared.programmer.flows("rule/r"))
    declared.services.change(S)
    await declared.flows.complete()
    assert declared.programmer.flows("rule/r") == ()


async def test_a_rule_that_has_ended_is_not_declared_again(tmp_path: Path) -> None:
    declared = Declared(tmp_path, {S: {7}, T: {8}})
    declared.flows.set(to_services(S))
    declared.services.change(S, 9)
    declared.flows.set(to_services(T))
    declared.services.change(S, 10)
    await declared.flows.complete()
    assert declared.groups_of("r") == {"0x8"}
    declared.flows.delete("r")
    declared.services.change(T, 11)
    await declared.flows.complete()
    assert declared.programmer.flows("rule/r") == ()


def test_after_a_restart_the_groups_of_services_are_known_before_the_services(tmp_path: Path) -> None:
    """Given rules about them, no packet meets one of these missing."""
    node = replace(NODE1, proxy=True)
    endpoints = tuple(Endpoint(ip(f"10.77.1.{number}"), 80) for number in range(2, 200))
    frontend = Frontend(FrontendType.CLUSTER_IP, ip("10.96.7.7"), 80)
    port = BalancedPort("TCP", (frontend,), endpoints, endpoints[:1])
    keys = [PortKey("default", name, "", 4) for name in ("s", "t", "gone")]

    def start() -> tuple[ServiceFlows, GroupNumbers, list[tuple[str, str]]]:
        numbers = GroupNumbers(tmp_path / "groups")
        services = ServiceFlows(FlowProgrammer(tmp_path / "none", node, tmp_path), node, numbers)
        told: list[tuple[str, str]] = []
        services.on_groups(lambda namespace, name: told.append((namespace, name)))
        return services, numbers, told

    first, numbers, _ = start()
    first.apply(dict.fromkeys(keys, port))
    before = [first.groups("default", key.service) for key in keys]
    numbers.save()
    numbers.close()

    second, numbers, told = start()
    assert [second.groups("default", key.service) for key in keys] == before
    assert all(len(groups) == 2 for groups in before)
    second.apply(dict.fromkeys(keys[:2], port))
    second.forget_unknown()
    assert [second.groups("default", key.service) for key in keys] == [*before[:2], frozenset()]
    assert told == [("default", "gone")]
    numbers.close()

"""Staged rules on real Open vSwitch: they change no packet's fate, and tell which one's they would."""

from __future__ import annotations

import asyncio
import ipaddress
import random

import pytest

from agent.core.policies import wire
from agent.core.policies.objects import Kind
from agent.datapath.pipeline import counters
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.namespace_meters import NamespaceMeters
from agent.datapath.pipeline.packet_in_flows import STAGED_METER
from agent.datapath.pipeline.policy_tables import STAGED_TABLES
from agent.net.model import Action, Direction, L7Protocol, PolicyRule, ServicePort
from tests.agent.packets.conftest import HandlingAgent
from tests.agent.pipeline.enforcing import Agent, check, every_probe, members, port_of
from tests.agent.pipeline.nodes import rule
from tests.agent.pipeline.oracle import passes
from tests.agent.policies.support import group_message, policy_message
from tests.support.podnet import PORTS, PodNet, Probe

pytestmark = pytest.mark.lab


def generated(net: PodNet, seed: int) -> list[PolicyRule]:
    chance, rules = random.Random(seed), []
    for number in range(14):
        own, other = chance.sample(list(net.hosts.values()), 2)
        direction = chance.choice(list(Direction))
        subject = [port_of(own)] if direction is Direction.INGRESS else members(own)
        ends = (members(other), subject) if direction is Direction.INGRESS else (subject, members(other))
        more: dict[str, object] = {"isolated": subject}
        if tier := chance.choice((0, 100, 250, 253)):
            more = {
                "precedence": (tier, 1, number),
                "action": chance.choice(list(Action)[: 3 if tier == 253 else 4]),
            }
        ports = tuple(ServicePort(*port) for port in chance.sample(list(PORTS), chance.choice((0, 2))))
        rules.append(rule(f"r{number}", direction, *ends, ports, staged=chance.random() < 0.5, **more))
    return rules


@pytest.mark.parametrize("seed", [1, 2])
async def test_of_what_passes_exactly_that_is_logged_which_would_not(
    net: PodNet, agent: HandlingAgent, seed: int
) -> None:
    rules = generated(net, seed)
    enforced = [each for each in rules if not each.staged]
    await agent.set(*rules)
    passing, would_not = set(), set()
    for probe in every_probe(net):
        ips = [ipaddress.ip_address(host.ip(probe.version)) for host in (probe.source, probe.target)]
        packet = (*ips, port_of(probe.target), probe.protocol, probe.port)
        if passes(enforced, *packet) and probe.protocol != "SCTP":  # whose ports are not in the log
            cell = (*map(str, ips), str(probe.port), probe.protocol)
            passing.add(cell)
            if not passes(rules, *packet):
                would_not.add(cell)
    declared, agent.rules = agent.rules, {each.id: each for each in enforced}
    await check(net, agent)
    assert would_not
    lines: list[str] = []
    while not (logged := {(w[7], w[9], w[10], w[11]) for w in map(str.split, lines)}) >= would_not:
        lines = await agent.lines(len(lines) + 1)
    assert logged & passing == would_not

    agent.rules = declared
    await agent.set(*enforced)
    for tables in STAGED_TABLES.values():
        for table in (tables.native, tables.kubernetes, tables.default, tables.metric):
            assert not any(await agent.programmer.describe(table, Category.NETWORK_POLICY))


async def test_more_than_can_be_logged_passes_and_is_counted(net: PodNet, agent: Agent) -> None:
    a, b, _ = net.hosts.values()
    # The Namespace's own meter has room: the one that all Namespaces share is full.
    meters = NamespaceMeters(agent.programmer, 1, 100_000, lambda _: "")
    agent.policies.use_meters(meters)
    await agent.set(
        rule("r", Direction.INGRESS, (), [port_of(b)], (), [port_of(b)], action=None, staged=True)
    )
    probe = Probe(a, b, "UDP", next(port for protocol, port in PORTS if protocol == "UDP"))
    for _ in range(20):
        assert await asyncio.to_thread(net.probe, [probe], 5) == {probe: True}
    for _ in range(2):  # counts come with a whole round of revalidation; a purge may lose the last packet's
        await asyncio.to_thread(net.ovs.appctl, "revalidator/wait")
    dropped = await agent.programmer.dropped_by_meters()
    assert [meters.general_meters()[number] for number, count in dropped.items() if count] == [STAGED_METER]
    assert [each.sessions for each in (await counters.read_staged(agent.programmer)).values()] == [20]


async def test_a_layer_7_rule_would_reject_all_but_tcp(net: PodNet, agent: HandlingAgent) -> None:
    a, b, _ = net.hosts.values()
    more = {"precedence": (250, 1, 0), "layer7": (L7Protocol("http"),), "staged": True}
    await agent.set(rule("r", Direction.INGRESS, members(a), [port_of(b)], (), **more))
    for protocol in ("TCP", "UDP", "TCP"):
        probe = Probe(a, b, protocol, dict(PORTS)[protocol])
        assert await asyncio.to_thread(net.probe, [probe], 5) == {probe: True}
    (line,) = await agent.lines(1)
    assert {"WouldReject", "UDP"} <= set(line.split())
    await agent.settled()
    counted = await counters.read_staged(agent.programmer)
    sessions = {each.action: counted[number].sessions for number, each in agent.policies.staged.counters()}
    assert sessions == {Action.ALLOW: 2, Action.REJECT: 1}


async def test_nobody_commits_a_part_of_a_policy(
    agent: HandlingAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its first rule would isolate the pod from those whom the others allow."""
    monkeypatch.setattr("runtime.pace.SLICE_SECONDS", -1)  # a round rests after each rule
    cache, reconciler, kind = agent.controller.cache, agent.controller.reconciler, Kind.APPLIED_TO_GROUP
    agent.policies.whole = reconciler.whole
    rules = [{"direction": "In", "blocks": [(f"10.9.{number}.0/24", ())]} for number in range(20)]
    cache.put(kind, wire.group(kind, group_message(kind, "g", [{"pod": ("default", "b")}])))
    cache.put(Kind.NETWORK_POLICY, wire.policy(policy_message("p", rules, ["g"])))
    sent = set()
    agent.programmer.before_sending(lambda: sent.add(len(list(reconciler.installed))))
    round_ = asyncio.create_task(reconciler.run_once())
    while not round_.done():
        await agent.programmer.commit()
        await asyncio.sleep(0)
    assert sent - {0} == {20}

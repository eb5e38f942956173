"""Real packets meet the substitutes for rules that cannot be installed."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from agent.core.policies import wire
from agent.core.policies.objects import Kind
from agent.core.policies.stream import Deleted, Put
from agent.datapath.pipeline import tables as t
from tests.agent.packets.conftest import HandlingAgent
from tests.agent.policies.support import group_message, policy_message
from tests.support.podnet import PodNet, Probe

pytestmark = pytest.mark.lab

ALLOW = {"direction": "In", "blocks": [("0.0.0.0/0", [])]}
DROP = {**ALLOW, "action": "Drop"}


async def put(
    agent: HandlingAgent, name: str, rules: list[Any], place: tuple[int, float], namespace: str = "default"
) -> None:
    """Apply a policy to the Pod b."""
    cache, kind = agent.controller.cache, Kind.APPLIED_TO_GROUP
    cache.put(kind, wire.group(kind, group_message(kind, "b", [{"pod": ("default", "b")}])))
    message = wire.pb.NetworkPolicy.FromString(policy_message(name, rules, ["b"], place=place))
    message.sourceRef.namespace = namespace
    raw = message.SerializeToString()
    await agent.controller.apply([Put(Kind.NETWORK_POLICY, wire.policy(raw), raw)])


async def reaches_b(agent: HandlingAgent, source: str, timeout: float) -> bool:
    assert await agent.controller.readiness.wait_realized(60)
    await agent.settled()
    probe = Probe(agent.net.hosts[source], agent.net.hosts["b"], "TCP", 80)
    return (await asyncio.to_thread(agent.net.probe, [probe], timeout))[probe]


def allow_from(net: PodNet, name: str) -> dict[str, Any]:
    return {**ALLOW, "blocks": [(f"{net.hosts[name].ips[0]}/32", [])]}


async def test_rules_without_a_priority_fail_closed_behind_the_administrators(
    net: PodNet, agent: HandlingAgent
) -> None:
    filler = [{**ALLOW, "services": [("UDP", 1000 + port, None)]} for port in range(171)]
    await put(agent, "filler", filler, (253, 10))
    await put(agent, "team", [allow_from(net, "c"), DROP], (253, 20))
    await put(agent, "admin", [allow_from(net, "a")], (253, 15), namespace="")
    assert await reaches_b(agent, "a", 30)
    assert not await reaches_b(agent, "c", 0.5)
    await agent.controller.apply([Deleted(Kind.NETWORK_POLICY, "filler", b"")])
    assert await reaches_b(agent, "c", 30)


async def test_a_drop_whose_ports_cannot_be_expressed_drops_all_ports_of_its_peers(
    net: PodNet, agent: HandlingAgent
) -> None:
    rule = {**allow_from(net, "c"), "action": "Drop", "services": [("TCP", 90, 70)]}
    await put(agent, "team", [rule], (250, 5))
    assert await reaches_b(agent, "a", 30)
    assert not await reaches_b(agent, "c", 0.5)


async def test_a_drop_that_the_switch_rejects_fails_closed_and_is_retried(
    net: PodNet, agent: HandlingAgent
) -> None:
    table = t.ANTREA_POLICY_INGRESS_RULE
    limit = agent.programmer.table_counts()[table.name] + 5
    net.ovs.vsctl(
        *("--", "--id=@t", "create", "Flow_Table", f"flow_limit={limit}", "overflow_policy=refuse"),
        *("--", "set", "Bridge", "br-int", f"flow_tables:{agent.programmer.layout.number(table)}=@t"),
    )
    try:
        blocks = [(f"192.0.2.{2 * number}/32", []) for number in range(8)]
        await put(agent, "team", [{**DROP, "blocks": blocks}], (250, 5))
        assert not await reaches_b(agent, "a", 1.5)
    finally:
        net.ovs.vsctl("clear", "Bridge", "br-int", "flow_tables")
    async with asyncio.timeout(120):
        while not await reaches_b(agent, "a", 1):
            pass
    assert [len(rule.sources) for rule in agent.controller.reconciler.installed] == [8]

"""Rules of Antrea-native policies that ask for logging: what they decide happens, and is in the log."""

from __future__ import annotations

import asyncio

import pytest

from agent.net.model import Action, Direction, Precedence, ServicePort
from tests.agent.packets.conftest import HandlingAgent
from tests.agent.pipeline.enforcing import members, port_of
from tests.agent.pipeline.nodes import rule
from tests.support.podnet import PodNet, Probe

pytestmark = pytest.mark.lab

APPLICATION, BASELINE = Precedence(250, 5.0, 0), Precedence(253, 5.0, 0)


@pytest.mark.parametrize(
    "table,action,answered,priority",
    [
        ("AntreaPolicyIngressRule", Action.ALLOW, True, 14500),
        ("AntreaPolicyIngressRule", Action.DROP, False, 14500),
        ("AntreaPolicyIngressRule", Action.REJECT, False, 14500),
        ("AntreaPolicyIngressRule", Action.PASS, True, 14500),
        ("AntreaPolicyEgressRule", Action.ALLOW, True, 14500),
        ("AntreaPolicyEgressRule", Action.DROP, False, 14500),
        ("AntreaPolicyEgressRule", Action.PASS, True, 14500),
        ("EgressDefaultRule", Action.REJECT, False, 130),
        ("IngressDefaultRule", Action.DROP, False, 130),
    ],
)
async def test_a_decision_and_its_line(
    net: PodNet, agent: HandlingAgent, table: str, action: Action, answered: bool, priority: int
) -> None:
    direction = Direction.INGRESS if "Ingress" in table else Direction.EGRESS
    place = BASELINE if "Default" in table else APPLICATION
    a, b, _ = net.hosts.values()
    targets = [port_of(b)] if direction is Direction.INGRESS else members(b)
    await agent.set(
        rule(
            "r", direction, members(a), targets, (ServicePort("TCP", 80),), action=action, precedence=place,
            enable_logging=True, name="web", log_label="lbl",
        )
    )  # fmt: skip
    probe = Probe(a, b, "TCP", 80)
    assert await asyncio.to_thread(net.probe, [probe]) == {probe: answered}
    pod, way = ("b", "Ingress") if direction is Direction.INGRESS else ("a", "Egress")
    told = f"{table} AntreaClusterNetworkPolicy:a web {way} {action.value} {priority} default/{pod}"
    (line,) = {line.partition(" policy=")[0].partition(" [")[0] for line in await agent.lines(1)}
    words = line.removeprefix(f"{told} ").split()
    assert (words[0], words[2:]) == (a.ip(4), [b.ip(4), "80", "TCP", "60", "lbl"]), line

"""Reject, with real packets: who is refused learns it at once, in the way that its protocol understands."""

from __future__ import annotations

import asyncio
import subprocess
from dataclasses import replace

import pytest

from agent.datapath.openflow.codec.messages import Meter
from agent.net.model import Action, Direction, PolicyRule, Precedence, ServicePort
from lab.probing import Outcome, Prober
from lab.probing import Probe as Attempt
from tests.agent.packets.conftest import HandlingAgent
from tests.agent.pipeline.enforcing import members, port_of
from tests.agent.pipeline.nodes import rule
from tests.support.patience import stretched
from tests.support.podnet import Host, PodNet, Probe

pytestmark = pytest.mark.lab

IN, OUT = Direction.INGRESS, Direction.EGRESS
REFUSED = {"TCP": Outcome.REFUSED, "UDP": Outcome.UNREACHABLE}


def rejecting(direction: Direction, sources: object, destinations: object, **more: object) -> PolicyRule:
    return rule(
        "reject", direction, sources, destinations, (ServicePort("TCP", 80), ServicePort("UDP", 80)),
        name="away", action=Action.REJECT, precedence=Precedence(250, 5.0, 0), **more,
    )  # fmt: skip


async def outcomes(prober: Prober, source: Host, target: Host) -> dict[tuple[str, int], Outcome]:
    """What ports 80 and 81 answer over both families; 80 is what the rules are about."""
    attempts = [
        Attempt(source.name, source.namespace, target.ip(version), port, protocol, target.name)
        for version in (4, 6)
        for protocol in ("TCP", "UDP")
        for port in (80, 81)
    ]
    results = await asyncio.to_thread(prober.probe_all, attempts, stretched(2.0))
    found: dict[tuple[str, int], Outcome] = {}
    for result in results:
        key = (result.probe.protocol, result.probe.port)
        assert found.setdefault(key, result.outcome) is result.outcome, f"{result} differs between families"
    return found


EXPECTED = {
    ("TCP", 80): Outcome.REFUSED,
    ("UDP", 80): Outcome.UNREACHABLE,
    ("TCP", 81): Outcome.ALLOWED,
    ("UDP", 81): Outcome.ALLOWED,
}


@pytest.mark.parametrize("direction", [IN, OUT])
async def test_between_pods_of_a_node(
    net: PodNet, agent: HandlingAgent, prober: Prober, direction: Direction
) -> None:
    a, b, c = net.hosts.values()
    if direction is IN:
        await agent.set(rejecting(IN, members(a), [port_of(b)]))
    else:
        await agent.set(rejecting(OUT, members(a), members(b)))
    assert await outcomes(prober, a, b) == EXPECTED
    assert set((await outcomes(prober, c, b)).values()) == {Outcome.ALLOWED}


async def test_a_stranger_is_refused_by_the_pod(
    net: PodNet, outside: Host, agent: HandlingAgent, prober: Prober
) -> None:
    b = net.hosts["b"]
    await agent.set(rejecting(IN, ["0.0.0.0/0", "::/0"], [port_of(b)]))
    assert await outcomes(prober, outside, b) == EXPECTED


async def test_a_pod_is_refused_on_its_way_out(
    net: PodNet, outside: Host, agent: HandlingAgent, prober: Prober
) -> None:
    a = net.hosts["a"]
    await agent.set(rejecting(OUT, members(a), [f"{outside.ip(4)}/32", f"{outside.ip(6)}/128"]))
    assert await outcomes(prober, a, outside) == EXPECTED


async def test_between_pods_of_two_nodes(
    net: PodNet, remote: Host, agent: HandlingAgent, prober: Prober
) -> None:
    """The answer goes back through the tunnel, or comes from where the tunnel begins."""
    a, b, _ = net.hosts.values()
    into = rejecting(IN, members(remote), [port_of(b)])
    await agent.set(into, replace(rejecting(OUT, members(a), members(remote)), id="out"))
    assert await outcomes(prober, remote, b) == EXPECTED
    assert await outcomes(prober, a, remote) == EXPECTED


SERVICE = "10.96.0.1"
DNAT = """
table ip services {{
    chain prerouting {{
        type nat hook prerouting priority dstnat
        ip daddr {service} dnat to {pod}
    }}
}}
"""


async def test_a_service_that_the_host_translates(
    net: PodNet, outside: Host, agent: HandlingAgent, prober: Prober
) -> None:
    """As kube-proxy does it: the sender has to hear from the Service, not from the pod behind it."""
    a, b, _ = net.hosts.values()
    rules = DNAT.format(service=SERVICE, pod=b.ip(4))
    await asyncio.to_thread(net.ovs.namespace.run, "nft", rules)
    try:
        await agent.set(rejecting(IN, members(a), [port_of(b)]))
        for (protocol, port), expected in EXPECTED.items():
            attempt = Attempt(a.name, a.namespace, SERVICE, port, protocol, b.name)
            assert (await asyncio.to_thread(prober.probe, attempt, stretched(2.0))).outcome is expected, (
                attempt
            )
    finally:
        await asyncio.to_thread(net.ovs.namespace.run, "nft", "delete table ip services")


async def test_ping_is_told_as_well(net: PodNet, agent: HandlingAgent) -> None:
    a, b, _ = net.hosts.values()
    everything = rule(
        "reject", IN, members(a), [port_of(b)], action=Action.REJECT, precedence=Precedence(250, 5.0, 0)
    )
    await agent.set(everything)
    run = ["nsenter", f"--net={a.namespace}", "--", "ping", "-n", "-c", "1", "-W", "2", b.ip(4)]
    result = await asyncio.to_thread(subprocess.run, run, capture_output=True, text=True, check=False)
    assert f"From {b.ip(4)} icmp_seq=1 Destination Host Prohibited" in result.stdout


async def test_what_is_too_much_is_dropped_by_the_meter_and_counted(
    net: PodNet, agent: HandlingAgent
) -> None:
    a, b, _ = net.hosts.values()
    await agent.set(rejecting(IN, members(a), [port_of(b)]))
    assert (await agent.programmer.dropped_by_meters())[256] == 0
    agent.programmer.want_meter("policy", Meter(256, 1, 1))
    await agent.programmer.commit()
    await asyncio.to_thread(net.probe, [Probe(a, b, "UDP", 80, version) for version in (4, 6)] * 3)
    assert (await agent.programmer.dropped_by_meters())[256] > 0

"""Packets that are lost on their way through the agent are counted by reason, and lost copies are not."""

from __future__ import annotations

import socket
from collections import Counter
from collections.abc import Callable

import pytest

from agent.core.packets.meter_drops import MeterDrops
from agent.datapath.openflow.packetins import Category
from agent.datapath.pipeline.client import Meter
from agent.datapath.pipeline.namespace_meters import NamespaceMeters
from agent.datapath.pipeline.packet_in_flows import DNS_METER, FRAGMENT_METER, POLICY_METER
from agent.features.multicast.flows import igmp_meter
from agent.net import dns
from agent.net.model import Action, Direction
from apis.antrea.drops import DropReason
from tests.agent.packets.conftest import HandlingAgent
from tests.agent.packets.test_fqdn import restrict, server  # noqa: F401
from tests.agent.pipeline.enforcing import port_of
from tests.agent.pipeline.nodes import rule
from tests.support.podnet import Host, PodNet, inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

SENT = 30


def udp_socket(pod: Host) -> socket.socket:
    with inside(pod.namespace):
        return socket.socket(type=socket.SOCK_DGRAM)


async def flood(drops: MeterDrops, meter: int, send: Callable[[], object]) -> None:
    """Send packets until a Node-wide meter, or one of its Namespaces' meters, has dropped more."""
    await drops.read()
    before = drops.by_meter.get(meter, 0)

    async def has_dropped() -> bool:
        for _ in range(SENT):
            send()
        await drops.read()
        return drops.by_meter[meter] > before

    await eventually(has_dropped)


async def test_dns_responses_above_the_namespaces_rate_are_counted(
    net: PodNet,
    server: str,  # noqa: F811
    agent: HandlingAgent,
) -> None:
    meters = NamespaceMeters(agent.programmer, 10, 10, agent.interfaces.namespace_at)
    agent.policies.use_meters(meters)
    await restrict(agent, net.hosts["a"], server)
    drops, query = MeterDrops(agent.programmer, meters.general_meters), dns.question(1, "example.org", dns.A)
    with udp_socket(net.hosts["a"]) as sock:
        await flood(drops, DNS_METER, lambda: sock.sendto(query, (server, 53)))
    assert +drops.by_reason == {DropReason.PACKET_IN_LIMIT: drops.by_meter[DNS_METER]}

    of_next_agent = MeterDrops(agent.programmer, meters.general_meters)
    await of_next_agent.read()
    assert of_next_agent.by_meter[DNS_METER] > 0
    assert not +of_next_agent.by_reason


async def test_lost_fragments_are_counted_but_lost_copies_are_not(net: PodNet, agent: HandlingAgent) -> None:
    a, b, c = net.hosts.values()
    logged = {"action": Action.ALLOW, "precedence": (250, 5, 0), "enable_logging": True}
    agent.policies.use_meters(meters := NamespaceMeters(agent.programmer, 1, 100, lambda _: ""))
    for number in (POLICY_METER, FRAGMENT_METER):
        agent.programmer.want_meter("policy", Meter(number, 1, 1))
    await agent.set(rule("logged", Direction.INGRESS, ["0.0.0.0/0"], [port_of(b)], **logged))
    drops, ports = MeterDrops(agent.programmer, meters.general_meters), iter(range(1000, 65536))
    with udp_socket(a) as sock:
        await flood(drops, POLICY_METER, lambda: sock.sendto(b"x", (b.ip(4), next(ports))))
        assert not +drops.by_reason
        before = drops.by_meter[FRAGMENT_METER]
        await flood(drops, FRAGMENT_METER, lambda: sock.sendto(bytes(2000), (c.ip(4), next(ports))))
    assert +drops.by_reason == {DropReason.PACKET_IN_LIMIT: drops.by_meter[FRAGMENT_METER] - before}


async def test_dns_responses_that_the_agents_queue_refuses_are_counted(
    net: PodNet,
    server: str,  # noqa: F811
    agent: HandlingAgent,
) -> None:
    handled = Counter[int]()
    agent.packet_ins.rate = 1
    agent.packet_ins.on(Category.DNS, lambda _: handled.update([Category.DNS]))
    await restrict(agent, net.hosts["a"], server)
    with udp_socket(net.hosts["a"]) as sock:
        for number in range(SENT):
            sock.sendto(dns.question(number, "example.org", dns.A), (server, 53))
        lost = lambda: agent.packets.dropped()[DropReason.PACKET_IN_LIMIT]  # noqa: E731
        await eventually(lambda: handled.total() + lost(), equals=SENT)
    assert lost() > 0


async def test_a_pod_can_have_meters_for_igmp_and_for_dns_copies(net: PodNet, agent: HandlingAgent) -> None:
    pod, meters = net.hosts["a"].interface, agent.policies.namespace_meters
    agent.programmer.want_meter("multicast", igmp_meter(pod))
    meters.hold_dns_copies("copies", pod.namespace, pod.ofport)
    await agent.programmer.commit()
    installed = await agent.programmer.dropped_by_meters()
    assert igmp_meter(pod).number in installed.keys() - meters.general_meters().keys()
    assert meters.general_meters().keys() <= installed.keys()

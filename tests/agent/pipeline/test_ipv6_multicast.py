"""Policies apply to the IPv6 multicast of Pods, but not to neighbor discovery or MLD."""

from __future__ import annotations

import asyncio
import struct
from dataclasses import replace

import pytest

from agent.datapath.pipeline.ipv6_multicast import MAX_RECEIVERS
from agent.net.model import Action, Direction, ServicePort
from tests.agent.pipeline.enforcing import Agent, members, port_of
from tests.agent.pipeline.nodes import pod, rule
from tests.agent.pipeline.test_spoofing import (
    ALL_NODES,
    ICMPV6,
    arriving,
    datagram,
    discovery,
    frame,
    mac_of,
)
from tests.support.podnet import Host, PodNet

pytestmark = pytest.mark.lab

IN, OUT, ANY = Direction.INGRESS, Direction.EGRESS, ("0.0.0.0/0", "::/0")
GROUP, UDP9, UDP10 = "ff05::71", ServicePort("UDP", 9), ServicePort("UDP", 10)
CONTROL = {"solicitation", "MLD"}
TO_GROUP = {"own address to the group", "link-local to the group"}
EVERYTHING = CONTROL | TO_GROUP | {"own address to all", "link-local to all"}


async def assert_receives(source: Host, target: Host, expected: set[str]) -> None:
    """Check which multicast frames arrive unchanged. The datagrams go to port 9."""
    macs = mac_of(source), "33:33:00:00:00:01"
    frames = {
        "solicitation": discovery(macs, "fe80::a", 135, target.ip(6)),
        "MLD": frame(macs, "fe80::a", "ff02::16", ICMPV6, struct.pack("!B7x", 143)),
    }
    for name, address in (("own address", source.ip(6)), ("link-local", "fe80::a")):
        frames[f"{name} to all"] = datagram(macs, address, ALL_NODES)
        frames[f"{name} to the group"] = datagram(macs, address, GROUP)
    assert await asyncio.to_thread(arriving, source, target, frames, expected) == expected


async def test_a_pod_that_is_isolated_for_egress_sends_only_to_allowed_groups(
    net: PodNet, agent: Agent
) -> None:
    a, b, c = net.hosts.values()
    await agent.set(rule("isolated", OUT, isolated=members(a), action=None))
    await assert_receives(a, b, CONTROL)
    await assert_receives(c, b, EVERYTHING)

    await agent.set(rule("group", OUT, members(a), [f"{GROUP}/128"], (UDP9,), isolated=members(a)))
    await assert_receives(a, b, CONTROL | TO_GROUP)


async def test_an_egress_drop_of_everything_covers_multicast(net: PodNet, agent: Agent) -> None:
    a, b, _ = net.hosts.values()
    await agent.set(rule("drop", OUT, members(a), ANY, action=Action.DROP, precedence=(250, 5, 0)))
    await assert_receives(a, b, CONTROL)


async def test_a_pod_that_is_isolated_for_ingress_receives_only_from_allowed_peers(
    net: PodNet, agent: Agent
) -> None:
    a, b, c = net.hosts.values()
    own = [port_of(b)]
    await agent.set(
        rule("from-a", IN, members(a), own, (UDP9,), isolated=own),
        rule("other-port", IN, members(c), own, (UDP10,), isolated=own),
    )
    await assert_receives(a, b, EVERYTHING)
    await assert_receives(c, b, CONTROL)


async def test_an_ingress_drop_affects_only_the_copy_for_its_pod(net: PodNet, agent: Agent) -> None:
    a, b, c = net.hosts.values()
    await agent.set(rule("drop", IN, members(a), [port_of(b)], action=Action.DROP, precedence=(250, 5, 0)))
    await assert_receives(a, b, CONTROL)
    await assert_receives(a, c, EVERYTHING)
    await assert_receives(a, net.gateway, EVERYTHING)


async def test_the_largest_number_of_receivers_fits_the_limits_of_the_switch(
    net: PodNet, agent: Agent
) -> None:
    """The additional Pods have no ports. A staged rule makes each of their copies take the longest way."""
    a, b, _ = net.hosts.values()
    ports = range(1000, 1000 + MAX_RECEIVERS - len(net.hosts))
    for port in ports:
        mac = f"02:00:00:00:{port >> 8:02x}:{port & 255:02x}"
        agent.pods.install_pod(pod(f"other-{port}", mac, port, f"fd00:99::{port}"))
    staged = rule("staged", IN, ANY, ports, action=Action.DROP, precedence=(253, 1, 0))
    await agent.set(rule("isolated", IN, isolated=ports, action=None), replace(staged, staged=True))
    await assert_receives(a, b, EVERYTHING)
    await assert_receives(a, net.gateway, EVERYTHING)

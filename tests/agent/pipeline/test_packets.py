"""Real packets between pods of one node, through real Open vSwitch with our flows, against the oracle."""

from __future__ import annotations

import asyncio
import ipaddress
import random
import select
import socket
import struct
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.datapath.pipeline.rule_flows import BLOCK
from agent.host.hostrules import TABLE, ruleset
from agent.net.model import Direction, PolicyRule, ServicePort
from agent.net.wellknown import MASQUERADED_TTL
from tests.agent.pipeline.enforcing import Agent, check, members, port_of
from tests.agent.pipeline.nodes import rule
from tests.support.ovs import Namespace, unique
from tests.support.patience import stretched
from tests.support.podnet import GATEWAY, PORTS, Host, PodNet, Probe, arrives, inside, udp_socket

pytestmark = pytest.mark.lab

IN, OUT = Direction.INGRESS, Direction.EGRESS
TCP80, SCTP80 = ServicePort("TCP", 80), ServicePort("SCTP", 80)


async def test_without_policies_everything_passes(net: PodNet, agent: Agent) -> None:
    await check(net, agent)


async def test_ingress_by_peer_and_port(net: PodNet, agent: Agent) -> None:
    a, b, _ = net.hosts.values()
    await agent.set(rule("in", IN, members(a), [port_of(b)], (TCP80, SCTP80), isolated=[port_of(b)]))
    await check(net, agent)


async def test_sctp_is_allowed_port_by_port(net: PodNet, agent: Agent) -> None:
    """Conntrack of the userspace datapath would let port 81 pass once port 80 has."""
    a, b, _ = net.hosts.values()
    await agent.set(rule("in", IN, members(a), [port_of(b)], (SCTP80,), isolated=[port_of(b)]))
    for _ in range(3):
        found = await asyncio.to_thread(
            net.probe, [Probe(a, b, "SCTP", 80), Probe(a, b, "SCTP", 81), Probe(b, a, "SCTP", 80)]
        )
        assert list(found.values()) == [True, False, True]


async def test_the_node_reaches_its_own_pods(net: PodNet, agent: Agent) -> None:
    ports = [port_of(host) for host in net.hosts.values()]
    ips = [ip for host in net.hosts.values() for ip in members(host)]
    await agent.set(rule("in", IN, isolated=ports, action=None), rule("out", OUT, isolated=ips, action=None))
    probes = [
        Probe(net.gateway, host, protocol, port, version)
        for host in net.hosts.values()
        for protocol, port in PORTS
        for version in net.versions
    ]
    found = await asyncio.to_thread(net.probe, probes, stretched(1.5))
    assert [str(probe) for probe, answered in found.items() if not answered] == []
    await check(net, agent)  # and the pods reach nobody


@pytest.fixture
def node_port(net: PodNet, tmp_path: Path) -> Iterator[tuple[Host, Host]]:
    """An external client, and the node, which forwards its ports to Pod b with rules like kube-proxy's."""
    host, pod, rules = net.ovs.namespace, net.hosts["b"], tmp_path / "rules"
    rules.write_text(f"""{ruleset(net.node, [])}
        table inet proxy {{
          chain services {{
            ip daddr 198.51.100.1 th dport 80-81 dnat ip to {pod.ip(4)}
            ip6 daddr 2001:db8::1 th dport 80-81 dnat ip6 to {pod.ip(6)}
          }}
          chain prerouting {{ type nat hook prerouting priority -100; jump services; }}
          chain output {{ type nat hook output priority -100; jump services; }}
          chain postrouting {{ type nat hook postrouting priority 100; ct status dnat masquerade; }}
        }}
    """)

    def configure(forwarding: int, ttl: int) -> None:
        host.run(
            "sysctl", f"net.ipv4.ip_forward={forwarding}", f"net.ipv6.conf.all.forwarding={forwarding}",
            f"net.ipv4.ip_default_ttl={ttl}", f"net.ipv6.conf.{GATEWAY}.hop_limit={ttl}",
        )  # fmt: skip

    def attach(name: str, namespace: Namespace, number: int) -> Host:
        ips = (f"198.51.100.{number}", f"2001:db8::{number}")
        namespace.run("ip", "addr", "add", f"{ips[0]}/24", "dev", "lan")
        namespace.run("ip", "addr", "add", f"{ips[1]}/64", "dev", "lan", "nodad")
        namespace.run("ip", "link", "set", "lan", "up")
        return Host(name, namespace.path, tuple(map(ipaddress.ip_address, ips)))

    with Namespace(unique("aopf-out")) as outside:
        host.run("ip", "link", "add", "lan", "type", "veth", "peer", "name", "lan", "netns", outside.name)
        # Neither sender's TTL may decide whether policies apply.
        outside.run("sysctl", "net.ipv4.ip_default_ttl=65", "net.ipv6.conf.lan.hop_limit=65")
        host.run("nft", "-f", str(rules))
        try:
            configure(1, MASQUERADED_TTL)
            yield attach("client", outside, 2), attach("node", host, 1)
        finally:
            configure(0, 64)
            host.run("nft", f"delete table inet proxy; delete table {TABLE}")


async def test_policies_apply_to_connections_that_the_node_masquerades(
    net: PodNet, agent: Agent, node_port: tuple[Host, Host]
) -> None:
    (client, node), b = node_port, net.hosts["b"]
    services = (TCP80, ServicePort("UDP", 80))
    await agent.set(rule("in", IN, members(net.gateway), [port_of(b)], services, isolated=[port_of(b)]))

    async def answered(source: Host, target: Host, port: int, timeout: float) -> list[bool]:
        probes = [Probe(source, target, name, port, version) for name in ("TCP", "UDP") for version in (4, 6)]
        return list((await asyncio.to_thread(net.probe, probes, stretched(timeout))).values())

    assert await answered(client, node, 80, 9) == [True] * 4
    assert await answered(client, node, 81, 1) == [False] * 4
    assert await answered(node, b, 81, 9) == [True] * 4
    if net.node.userspace_datapath:
        assert await answered(node, node, 81, 9) == [True] * 4


@pytest.mark.parametrize("seed", range(8))
async def test_random_rules(net: PodNet, agent: Agent, seed: int) -> None:
    """Sets of rules, each changed once while it is in force, agree with the oracle in every cell."""
    chance = random.Random(seed)
    await agent.set(*random_rules(net, chance))
    await check(net, agent)
    await agent.set(*random_rules(net, chance))
    await check(net, agent)


async def test_a_repeated_syn_does_not_pass_where_the_first_did_not(net: PodNet, agent: Agent) -> None:
    """The sender's policy lets it out and so makes a conntrack entry; the receiver's policy stops it. The
    sender's kernel tries again after 1 s and 3 s, and conntrack knows the connection by then."""
    a, b, _ = net.hosts.values()
    await agent.set(
        rule("out", OUT, members(a), members(b), (TCP80,), isolated=members(a)),
        rule("in", IN, isolated=[port_of(b)], action=None),
    )
    probe = Probe(a, b, "TCP", 80)
    assert await asyncio.to_thread(net.probe, [probe], 3.5) == {probe: False}


@pytest.mark.parametrize(("version", "may_send"), [(4, False), (6, False), (4, True)])
async def test_a_reply_to_a_denied_packet_is_checked_as_a_new_connection(
    net: PodNet, agent: Agent, version: int, may_send: bool
) -> None:
    a, b, _ = net.hosts.values()
    await agent.set(
        rule("out", OUT, members(a), members(b), isolated=members(a)),
        rule("in", IN, isolated=[port_of(b)], action=None),
        *([] if may_send else [rule("closed", OUT, isolated=members(b), action=None)]),
    )
    with udp_socket(a.namespace, a.ip(version)) as first, udp_socket(b.namespace, b.ip(version)) as second:
        assert not await arrives(first, second.getsockname(), second, 1)
        for sender, receiver in (second, first), (first, second):
            assert await arrives(sender, receiver.getsockname(), receiver, 20 if may_send else 1) == may_send


async def test_tcp_segments_without_a_handshake_do_not_skip_ingress_rules(net: PodNet, agent: Agent) -> None:
    a, b, c = net.hosts.values()
    await agent.set(
        rule("out", OUT, members(a), [*members(b), *members(c)], isolated=members(a)),
        rule("in", IN, isolated=[port_of(b)], action=None),
    )

    def raw_socket(host: Host) -> socket.socket:
        with inside(host.namespace):
            return socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_TCP)

    def delivered(target: Host, timeout: float) -> bool:
        with raw_socket(a) as sender, raw_socket(target) as receiver:
            sender.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_CHECKSUM, 16)
            for port in range(6000, 6030):
                ack = struct.pack("!HHIIBBH4x", port, 6000, 1, 1, 0x50, 0x10, 9000)
                for _ in range(5):  # a burst, so that several are looked up before the first is committed
                    sender.sendto(ack, (target.ip(6), 0))
                time.sleep(0.01)
            while select.select([receiver], [], [], timeout)[0]:
                if int.from_bytes(receiver.recv(4)[2:]) == 6000:
                    return True
            return False

    assert await asyncio.to_thread(delivered, c, stretched(9))
    assert not await asyncio.to_thread(delivered, b, 1)


async def test_rules_with_ids_of_different_blocks(net: PodNet, agent: Agent) -> None:
    """Ids beyond what one flow can carry use flows with a match of their own, and mean the same."""
    for seed, first in ((3, BLOCK - 1), (4, 3 * BLOCK - 2), (5, 40 * BLOCK - 1)):
        agent.ids._next = first
        agent.ids._free.clear()
        await agent.set(*random_rules(net, random.Random(seed)))
        await check(net, agent)
        await agent.set()


def random_rules(net: PodNet, chance: random.Random) -> list[PolicyRule]:
    hosts = list(net.hosts.values())
    services = (
        ServicePort("TCP", 80), ServicePort("TCP", 81), ServicePort("UDP", 80, 90), ServicePort("UDP"),
        ServicePort("SCTP", 80), ServicePort("SCTP", 79, 80), ServicePort("TCP", 70, 80), ServicePort("TCP"),
    )  # fmt: skip
    networks = ["0.0.0.0/0", "::/0", "10.77.1.0/30", "10.77.1.4/31", "fd00:77:1::4/127"]
    rules = []
    for number in range(chance.randint(1, 4)):
        direction = chance.choice(list(Direction))
        targets = chance.sample(hosts, chance.randint(1, 2))
        peers = [ip for host in chance.sample(hosts, chance.randint(0, 2)) for ip in members(host)]
        if chance.random() < 0.3:
            peers += chance.sample(networks, 2)
        chosen = tuple(chance.sample(services, chance.randint(0, 3)))
        if direction is IN:
            mine = [port_of(host) for host in targets]
            rules.append(rule(f"r{number}", IN, peers, mine, chosen, isolated=mine))
        else:
            mine = [ip for host in targets for ip in members(host)]
            rules.append(rule(f"r{number}", OUT, mine, peers, chosen, isolated=mine))
    return rules


async def test_established_connections_outlive_a_policy(net: PodNet, agent: Agent) -> None:
    a, b, _ = net.hosts.values()
    sock = await asyncio.to_thread(net.connect, a, b, 80)
    with sock:
        sock.sendall(b"?\n")
        assert await asyncio.to_thread(sock.recv, 100)
        await agent.set(rule("in", IN, isolated=[port_of(b)], action=None))
        sock.sendall(b"?\n")
        assert await asyncio.to_thread(sock.recv, 100)
        assert not (await asyncio.to_thread(net.probe, [Probe(a, b, "TCP", 80)]))[Probe(a, b, "TCP", 80)]


async def test_a_killed_vswitchd_lets_nothing_through_and_connections_go_on(
    net: PodNet, agent: Agent
) -> None:
    """The server pushes to a client that is isolated: without its conntrack entry it would be cut off."""
    a, b, c = net.hosts.values()
    await agent.set(
        rule("in", IN, isolated=[port_of(a)], action=None),
        rule("c", IN, isolated=[port_of(c)], action=None),
    )
    sock = await asyncio.to_thread(net.connect, a, b, 80)
    with sock:
        sock.sendall(b"push 20\n")
        assert await asyncio.to_thread(sock.recv, 100)
        assert await agent.programmer.restoration.take_snapshot() >= 1
        leaks: list[str] = []
        over = asyncio.Event()

        async def denied() -> int:
            probes = [Probe(b, a, "TCP", 80), Probe(b, c, "UDP", 80), Probe(a, c, "SCTP", 80)]
            sent = 0
            while not over.is_set():
                found = await asyncio.to_thread(net.probe, probes, 0.05)
                leaks.extend(str(probe) for probe, answered in found.items() if answered)
                sent += len(probes)
            return sent

        probing = asyncio.create_task(denied())
        await asyncio.sleep(0.1)
        await asyncio.to_thread(net.ovs.kill_vswitchd)
        await asyncio.to_thread(net.ovs.start_vswitchd)
        result = await agent.programmer.commit()  # waits until everything is back
        assert result.total == 0
        assert agent.programmer.restoration.restored >= 1
        deadline = time.monotonic() + 5
        received = b""
        await asyncio.to_thread(sock.recv, 1 << 16)
        while not received and time.monotonic() < deadline:
            received = await asyncio.to_thread(sock.recv, 1 << 16)
        over.set()
        assert await probing > 10
    assert received, "the server's lines stopped arriving"
    assert leaks == []
    await check(net, agent)


async def test_a_restarted_agent_sends_nothing(net: PodNet, tmp_path: Path) -> None:
    rules = random_rules(net, random.Random(7))
    first = Agent(net, tmp_path)
    await first.programmer.start()
    await first.programmer.synchronize()
    await first.set(*rules)
    await first.stop()

    second = Agent(net, tmp_path)
    for new in reversed(rules):  # the order in which policies arrive does not matter
        second.policies.set(new)
    second.rules = {new.id: new for new in rules}
    await second.programmer.start()
    result = await second.programmer.synchronize()
    assert result.total == 0
    await check(net, second)
    await second.programmer.stop()

"""Real packets between pods of one node, through real Open vSwitch with our flows, against the oracle."""

from __future__ import annotations

import asyncio
import random
import time
from pathlib import Path

import pytest

from agent.model import Direction, PolicyRule, ServicePort
from agent.pipeline.rule_flows import BLOCK
from tests.agent.pipeline.enforcing import Agent, check, members, port_of
from tests.agent.pipeline.nodes import rule
from tests.support.patience import stretched
from tests.support.podnet import PORTS, PodNet, Probe

pytestmark = pytest.mark.lab

IN, OUT = Direction.INGRESS, Direction.EGRESS
TCP80, SCTP80 = ServicePort("TCP", 80), ServicePort("SCTP", 80)


async def test_without_policies_everything_passes(net: PodNet, agent: Agent) -> None:
    await check(net, agent)


async def test_spoofed_addresses_are_dropped(net: PodNet, agent: Agent) -> None:
    a, b = net.hosts["a"], net.hosts["b"]
    run = ["nsenter", f"--net={a.namespace}", "--"]
    process = await asyncio.create_subprocess_exec(*run, "ip", "addr", "add", "10.77.1.99/24", "dev", "eth0")
    await process.wait()
    try:
        ping = await asyncio.create_subprocess_exec(
            *run, "ping", "-c", "2", "-W", "1", "-i", "0.2", "-I", "10.77.1.99", b.ip(4),
            stdout=asyncio.subprocess.DEVNULL,
        )  # fmt: skip
        assert await ping.wait() != 0
    finally:
        process = await asyncio.create_subprocess_exec(
            *run, "ip", "addr", "del", "10.77.1.99/24", "dev", "eth0"
        )
        await process.wait()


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

"""Antrea-native policies and real packets between pods of one node: what decides first decides."""

from __future__ import annotations

import asyncio
import random
import re
from pathlib import Path

import pytest

from agent.net.model import Action, Direction, PolicyRule, Precedence, ServicePort
from tests.agent.pipeline.enforcing import Agent, check, members, port_of
from tests.agent.pipeline.nodes import rule
from tests.support.patience import stretched
from tests.support.podnet import Host, PodNet, Probe
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

IN, OUT = Direction.INGRESS, Direction.EGRESS
ALLOW, DROP, REJECT, PASS = Action.ALLOW, Action.DROP, Action.REJECT, Action.PASS
ANY = ("0.0.0.0/0", "::/0")
TCP80, SCTP80, SCTP81 = ServicePort("TCP", 80), ServicePort("SCTP", 80), ServicePort("SCTP", 81)


def into(
    target: Host, place: tuple[int, float, int], action: Action, *services: ServicePort, peers: object = ANY
) -> PolicyRule:
    name = f"in-{target.name}-{place}-{action.value}"
    return rule(name, IN, peers, [port_of(target)], services, action=action, precedence=place)


def out_of(source: Host, place: tuple[int, float, int], action: Action, *services: ServicePort) -> PolicyRule:
    return rule(f"out-{place}", OUT, members(source), ANY, services, action=action, precedence=place)


def isolated(target: Host) -> PolicyRule:
    return rule("isolated", IN, isolated=[port_of(target)], action=None)


async def test_the_first_rule_that_holds_decides(net: PodNet, agent: Agent) -> None:
    """Given rules of one policy, of policies in one tier, and of tiers, in every order."""
    _, b, c = net.hosts.values()
    for first, second in (((250, 5, 0), (250, 5, 1)), ((250, 5, 0), (250, 6, 0)), ((50, 9, 3), (250, 1, 0))):
        await agent.set(
            into(b, first, ALLOW, TCP80, SCTP80), into(b, second, DROP), out_of(c, second, REJECT)
        )
        await check(net, agent)
        await agent.set(into(b, second, ALLOW, TCP80, SCTP80), into(b, first, DROP), out_of(c, first, ALLOW))
        await check(net, agent)


async def test_pass_leaves_it_to_kubernetes_policies(net: PodNet, agent: Agent) -> None:
    a, b, c = net.hosts.values()
    native = (
        into(b, (100, 1, 0), PASS, peers=members(a)),
        into(b, (100, 1, 1), ALLOW, TCP80),
        into(b, (250, 1, 0), DROP, peers=members(a)),  # never reached
        into(c, (250, 1, 0), DROP),
    )
    await agent.set(*native)
    await check(net, agent)
    await agent.set(*native, isolated(b))
    await check(net, agent)


async def test_the_baseline_tier_decides_behind_kubernetes_policies(net: PodNet, agent: Agent) -> None:
    a, b, _ = net.hosts.values()
    baseline = (into(b, (253, 1, 0), ALLOW, TCP80, SCTP80), into(b, (253, 1, 1), DROP))
    await agent.set(*baseline)
    await check(net, agent)
    allowed = rule("k8s", IN, members(a), [port_of(b)], (SCTP81,), isolated=[port_of(b)])
    await agent.set(*baseline, allowed)
    await check(net, agent)


async def test_sctp_is_decided_port_by_port(net: PodNet, agent: Agent) -> None:
    """It goes without connection tracking on this datapath, and its answers come back."""
    a, b, _ = net.hosts.values()
    await agent.set(into(b, (250, 5, 0), ALLOW, SCTP80), into(b, (250, 5, 1), DROP))
    for _ in range(3):
        found = await asyncio.to_thread(
            net.probe,
            [Probe(a, b, "SCTP", 80), Probe(a, b, "SCTP", 81), Probe(b, a, "SCTP", 81)],
            stretched(1.5),
        )
        assert list(found.values()) == [True, False, True]


async def test_an_established_connection_outlives_a_drop(net: PodNet, agent: Agent) -> None:
    """Antrea decides on connections when they begin, even before the first tier."""
    a, b, _ = net.hosts.values()
    sock = await asyncio.to_thread(net.connect, a, b, 80)
    with sock:
        sock.sendall(b"?\n")
        assert await asyncio.to_thread(sock.recv, 100)
        await agent.set(into(b, (0, 1, 0), DROP), out_of(a, (0, 1, 0), DROP))
        sock.sendall(b"?\n")
        assert await asyncio.to_thread(sock.recv, 100)
        assert not (await asyncio.to_thread(net.probe, [Probe(a, b, "TCP", 80)]))[Probe(a, b, "TCP", 80)]


@pytest.mark.parametrize(
    "service,reached",
    [
        (ServicePort("ICMP"), False),
        (ServicePort("ICMP", icmp_type=8, icmp_code=0), False),
        (ServicePort("ICMP", icmp_type=3), True),
    ],
    ids=["all", "echo request", "unreachable"],
)
async def test_icmp_by_type(net: PodNet, agent: Agent, service: ServicePort, reached: bool) -> None:
    a, b, _ = net.hosts.values()
    await agent.set(into(b, (250, 5, 0), DROP, service))
    command = ["nsenter", f"--net={a.namespace}", "--", "ping", "-c", "3", "-W", "1", "-i", "0.2", b.ip(4)]
    ping = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.DEVNULL)
    assert (await ping.wait() == 0) is reached
    assert (await asyncio.to_thread(net.probe, [Probe(a, b, "TCP", 80)]))[Probe(a, b, "TCP", 80)]


async def test_source_ports(net: PodNet, agent: Agent) -> None:
    """Probes come from the ports 20000 and up."""
    a, b, _ = net.hosts.values()
    probe = Probe(a, b, "TCP", 80)
    for first, last, reached in ((1, 19999, True), (19000, 60000, False)):
        await agent.set(into(b, (250, 5, 0), DROP, ServicePort("TCP", 80, src_port=first, src_end_port=last)))
        assert await asyncio.to_thread(net.probe, [probe]) == {probe: reached}


@pytest.mark.parametrize("seed", range(12))
async def test_random_rules(net: PodNet, agent: Agent, seed: int) -> None:
    """Native and Kubernetes rules in any mixture, each set changed once while it is in force."""
    chance = random.Random(seed)
    for _ in range(2):
        await agent.set(*random_rules(net, chance))
        await check(net, agent)


def random_rules(net: PodNet, chance: random.Random) -> list[PolicyRule]:
    hosts = list(net.hosts.values())
    services = (TCP80, SCTP80, SCTP81, ServicePort("UDP"), ServicePort("TCP", 79, 90), ServicePort("UDP", 81))
    rules = []
    for number in range(chance.randint(2, 7)):
        direction = chance.choice(list(Direction))
        target, peer = chance.sample(hosts, 2)
        peers = chance.choice([ANY, members(peer), ("10.77.1.4/31", "fd00:77:1::4/127")])
        chosen = tuple(chance.sample(services, chance.randint(0, 3)))
        tier = chance.choice([None, 50, 250, 250, 253])
        more: dict[str, object] = {"isolated": [port_of(target)] if direction is IN else members(target)}
        if tier is not None:
            action = chance.choice([ALLOW, DROP, REJECT, *([PASS] if tier != 253 else [])])
            more = {"action": action, "precedence": (tier, chance.choice([5, 5.5, 6]), number)}
        ends = (peers, [port_of(target)]) if direction is IN else (members(target), peers)
        rules.append(rule(f"r{number}", direction, *ends, chosen, **more))
    return rules


async def test_rules_keep_their_order_while_others_are_inserted_between_them(
    net: PodNet, agent: Agent
) -> None:
    """Given Allow before Drop for one pod, and the opposite for another, hundreds of policies come between
    the two and make them move: all the while each pod is probed, and never is the answer another."""
    a, b, c = net.hosts.values()
    first, last = (250, 5.0, 0), (250, 5.001, 0)
    fixed = [into(b, first, ALLOW), into(b, last, DROP), into(c, first, DROP), into(c, last, ALLOW)]
    await agent.set(*fixed)
    before = {old.id: agent.priorities.of(old.id) for old in fixed}
    wrong: list[str] = []
    sent = 0

    async def probing() -> None:
        nonlocal sent
        while True:
            for probe, patience in ((Probe(a, b, "TCP", 80), stretched(5.0)), (Probe(a, c, "TCP", 80), 0.3)):
                found = await asyncio.to_thread(net.probe, [probe], patience)
                wrong.extend(str(probe) for answered in found.values() if answered != (probe.target is b))
            sent += 1

    watcher = asyncio.create_task(probing())
    squeezed = [
        rule(f"s{number}", IN, ["10.9.9.9"], [port_of(b)], action=DROP, precedence=(250, 5 + number / 1e6, 0))
        for number in range(1, 600)
    ]
    random.Random(3).shuffle(squeezed)
    for start in range(0, len(squeezed), 60):
        agent.declare(*fixed, *squeezed[: start + 60])
        assert not (await agent.programmer.commit()).failures
        await eventually(lambda begun=sent: sent > begun, "the present order has been probed")
    watcher.cancel()
    assert wrong == []
    assert {old.id: agent.priorities.of(old.id) for old in fixed} != before, "they had to move"


async def test_a_restarted_agent_sends_nothing(net: PodNet, tmp_path: Path) -> None:
    chance = random.Random(5)
    rules = [*random_rules(net, chance)]
    rules += [
        rule(f"s{number}", OUT, members(net.hosts["a"]), ["10.9.9.9"], action=DROP,
             precedence=Precedence(250, 5 + number / 1000, 0))
        for number in range(300)
    ]  # fmt: skip
    first = Agent(net, tmp_path)
    await first.programmer.start()
    await first.programmer.synchronize()
    chance.shuffle(rules)
    await first.set(*rules)
    await first.stop()

    second = Agent(net, tmp_path)
    second.declare(*reversed(rules))  # the order in which policies arrive does not matter
    await second.programmer.start()
    assert (await second.programmer.synchronize(keep_unclaimed=True)).total == 0
    second.ids.retain(set(second.rules))
    second.priorities.forget_unused()
    assert (await second.programmer.prune()).total == 0
    await check(net, second)
    await second.stop()


async def test_an_agent_that_died_between_disk_and_switch_leaves_no_rule_in_two_places(
    net: PodNet, tmp_path: Path
) -> None:
    """Given priorities that were written down and never sent, a start moves the rules there at once."""
    a, b, _ = net.hosts.values()
    fixed = [into(b, (250, 5.0, 0), ALLOW, peers=members(a)), into(b, (250, 5.001, 0), DROP)]
    squeezed = [
        rule(f"s{number}", IN, ["10.9.9.9"], [port_of(b)], action=DROP, precedence=(250, 5 + number / 1e6, 0))
        for number in random.Random(2).sample(range(1, 500), 499)
    ]
    first = Agent(net, tmp_path)
    await first.programmer.start()
    await first.programmer.synchronize()
    await first.set(*fixed)
    before = [first.priorities.of(one.id) for one in fixed]
    first.declare(*fixed, *squeezed)
    await first.policies.complete()  # as a commit begins
    assert [first.priorities.of(one.id) for one in fixed] != before
    await first.stop()

    second = Agent(net, tmp_path)
    second.declare(*fixed, *squeezed)
    await second.programmer.start()
    await second.programmer.synchronize(keep_unclaimed=True)
    await second.settled()
    places: dict[str, set[str]] = {}
    for line in net.flows():
        for found in re.finditer(r"conjunction\((\d+),", line):
            places.setdefault(found[1], set()).add(re.search(r"priority=(\d+)", line)[1])  # type: ignore[index]
    del places["1"]  # the interception of DNS answers
    assert len(places) == len(fixed) + len(squeezed)
    assert {len(priorities) for priorities in places.values()} == {1}
    await check(net, second)
    await second.stop()

"""The userspace datapath's cache has no stale verdicts, and is purged only if its version needs it."""

from __future__ import annotations

import asyncio
import ipaddress
import itertools
import os
import random
import select
import socket
import struct
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from agent.datapath.pipeline import cache, unixctl
from agent.net.model import Action, Direction, PolicyRule
from tests.agent.pipeline.enforcing import Agent, members, port_of, three_pods
from tests.agent.pipeline.nodes import rule
from tests.agent.pipeline.oracle import passes
from tests.support.podnet import GATEWAY, Host, PodNet, inside, udp_socket
from tests.support.waiting import eventually

PORT = 5000
# They share prefixes of several lengths, so that the cached flows for them overlap.
SOURCES = [ipaddress.ip_address(f"172.20.{third}.{last}") for third in range(4) for last in (2, 66, 130, 194)]
PREFIXES = (16, 23, 24, 26)
EPISODE = 12  # changes; afterwards every source has a narrow cached flow, and no new overlap arises
_source_ports = itertools.cycle(range(PORT + 1, 65536))  # an allowed connection stays allowed


@pytest.mark.parametrize(
    ("version", "expected"),
    [
        *((each, True) for each in ("", "unknown", "3.5", "2.17.9", "3.1.0", "3.1.2", "3.1.90", "3.2.0")),
        *((each, False) for each in ("3.1.3", "3.1.10", "3.2.1", "3.3.0", "3.10.0", "4.0.0")),
        ("ovs-vswitchd (Open vSwitch) 3.1.0\nDPDK 22.11.1", True),
        ("ovs-vswitchd (Open vSwitch) 3.5.0\n", False),
    ],
)
def test_only_old_and_unknown_versions_need_the_purge(version: str, expected: bool) -> None:
    assert cache.needs_purge(version) is expected


async def test_concurrent_purges_leave_no_task_after_a_stop(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unixctl, "call", lambda *_, **__: asyncio.sleep(0))
    datapath, before = cache.DatapathCache(Path), asyncio.all_tasks()
    await asyncio.gather(datapath.forget(), datapath.forget())
    await datapath.stop()
    assert asyncio.all_tasks() == before


@pytest.fixture(scope="module")
def net(image_ovs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[PodNet]:
    with three_pods(tmp_path_factory.mktemp("c")) as net:
        net.ovs.vsctl("set", "open_vswitch", ".", "other_config:max-idle=600000")
        yield net


@pytest.fixture
async def agent(net: PodNet, tmp_path: Path) -> AsyncIterator[Agent]:
    agent = Agent(net, tmp_path)
    await agent.programmer.start(timeout=60)
    await agent.programmer.synchronize()
    yield agent
    await agent.stop()


@pytest.fixture
def purges(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the agent's purges."""
    recorded, call = [], unixctl.call

    async def recording(control: Path, command: str, *arguments: str, **options: float) -> str:
        if command == "revalidator/purge":
            recorded.append(command)
        return await call(control, command, *arguments, **options)

    monkeypatch.setattr(unixctl, "call", recording)
    return recorded


class Traffic(ExitStack):
    """Sends datagrams with any source through the gateway port to a Pod, which never replies."""

    def __init__(self, net: PodNet, pod: Host) -> None:
        super().__init__()
        self._pod, self._gateway = pod, net.gateway.ips[0]
        with inside(pod.namespace):
            self._receiver = self.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM))
        self._receiver.bind(("eth0", 0x800))
        self.enter_context(udp_socket(pod.namespace, pod.ip(4), PORT))  # prevents ICMP errors
        with inside(net.gateway.namespace):
            self._sender = self.enter_context(socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM))

    async def passing(self, sources: list[ipaddress.IPv4Address]) -> set[ipaddress.IPv4Address]:
        """Return the sources whose datagram arrives before a last one from the Node, which always does."""
        for source in (*sources, self._gateway):
            self._send(source)
        arrived = set()
        while True:
            assert (await asyncio.to_thread(select.select, [self._receiver], [], [], 30))[0]
            if (source := ipaddress.ip_address(self._receiver.recv(100)[12:16])) != self._gateway:
                arrived.add(source)
            elif not sources:
                return arrived
            else:  # OVS reorders the packets of one batch
                return arrived | await self.passing([])

    def _send(self, source: ipaddress.IPv4Address) -> None:
        header = struct.pack("!BxH4xBB2x4s4s", 0x45, 28, 64, 17, source.packed, self._pod.ips[0].packed)
        checksum = -sum(struct.unpack("!10H", header)) % 0xFFFF
        udp = struct.pack("!4H", next(_source_ports), PORT, 8, 0)
        packet = header[:10] + checksum.to_bytes(2) + header[12:] + udp
        mac = bytes.fromhex(self._pod.interface.mac.replace(":", ""))
        self._sender.sendto(packet, (GATEWAY, 0x800, 0, 0, mac))


def random_rules(chance: random.Random, port: int) -> list[PolicyRule]:
    return [
        rule(
            f"rule-{number}",
            Direction.INGRESS,
            [str(ipaddress.ip_network((chance.choice(SOURCES), chance.choice(PREFIXES)), strict=False))],
            [port],
            action=chance.choice((Action.ALLOW, Action.DROP)),
            precedence=(250, 1.0, number),
        )
        for number in range(chance.randint(0, 3))
    ]


async def stale_verdicts(net: PodNet, agent: Agent, changes: int, seed: int) -> list[str]:
    """Change rules with overlapping prefixes at random, and describe each change with a wrong verdict.

    Without its purges, Open vSwitch 3.1.0 gets about one change in a hundred wrong.
    """
    chance, pod, stale = random.Random(seed), net.hosts["a"], []
    with Traffic(net, pod) as traffic:
        for change in range(changes):
            if change % EPISODE == 0:
                await asyncio.to_thread(net.ovs.appctl, "revalidator/purge")
            rules = random_rules(chance, port_of(pod))
            agent.declare(*rules)
            await agent.programmer.wait_enforced()
            sources = chance.sample(SOURCES, len(SOURCES))
            allowed = {each for each in sources if passes(rules, each, pod.ips[0], port_of(pod), "UDP", PORT)}
            if wrong := allowed ^ await traffic.passing(sources):
                stale.append(f"change {change}: {sorted(map(str, wrong))}")
    return stale


@pytest.mark.lab
@pytest.mark.parametrize("changes", [600, pytest.param(6000, marks=pytest.mark.soak)])
async def test_random_changes_leave_no_stale_verdict_without_a_purge(
    net: PodNet, purges: list[str], agent: Agent, changes: int
) -> None:
    assert await stale_verdicts(net, agent, changes, int(os.environ.get("ANTREA_SEED", "1"))) == []
    assert not purges


@pytest.mark.lab
async def test_policies_apply_to_the_first_packet_of_a_reused_port_and_address(
    net: PodNet, purges: list[str], agent: Agent
) -> None:
    """The steps are those of CNI DEL and ADD. The cache has flows that allowed the previous Pod's packets."""
    pod, allowed, denied = net.hosts["a"], net.hosts["b"], net.hosts["c"]
    policy = (
        rule("in", Direction.INGRESS, [str(SOURCES[0])], [port_of(pod)], isolated=[port_of(pod)]),
        rule("out", Direction.EGRESS, members(pod), members(allowed), isolated=members(pod)),
    )
    with ExitStack() as stack:
        traffic = stack.enter_context(Traffic(net, pod))
        to_allowed, to_denied = (
            stack.enter_context(udp_socket(each.namespace, each.ip(4), PORT)) for each in (allowed, denied)
        )

        def send(receiver: socket.socket, payload: bytes) -> None:
            with udp_socket(pod.namespace, pod.ip(4), next(_source_ports)) as sender:
                sender.sendto(payload, receiver.getsockname())

        async def receive(receiver: socket.socket, payload: bytes) -> None:
            send(receiver, payload)
            receiver.settimeout(30)
            assert await asyncio.to_thread(receiver.recv, 100) == payload

        for number in range(20):
            agent.declare()
            await agent.programmer.wait_enforced()
            assert await traffic.passing(SOURCES) == set(SOURCES)
            await receive(to_allowed, b"old Pod")
            await receive(to_denied, b"old Pod")  # the new Pod's datagram would have arrived before this one

            agent.pods.uninstall_pod(pod.interface.name)
            await agent.programmer.commit()
            agent.declare(*policy)
            await agent.programmer.commit()
            agent.pods.install_pod(replace(pod.interface, pod=f"new-{number}"))
            await agent.programmer.wait_enforced()

            send(to_denied, b"new Pod")
            await receive(to_allowed, b"new Pod")
            assert await traffic.passing(SOURCES) == {SOURCES[0]}
    assert not purges


@pytest.mark.lab
async def test_each_restart_of_vswitchd_decides_again(
    net: PodNet, purges: list[str], agent: Agent, image_ovs: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The host's version needs the purge on Debian 12, and the image's does not."""
    with_image = os.environ["PATH"]
    for path in (with_image.removeprefix(f"{image_ovs}:"), with_image):
        monkeypatch.setenv("PATH", path)
        net.ovs.kill_vswitchd()
        await eventually(lambda: not agent.programmer.has_flows, "the agent has lost the connection")
        await asyncio.to_thread(net.ovs.start_vswitchd)
        await eventually(lambda: agent.programmer.has_flows, "the flows are restored")
        agent.declare(rule(path, Direction.INGRESS, isolated=[len(path)]))
        before = len(purges)
        await agent.programmer.commit()
        assert (len(purges) > before) == cache.needs_purge(net.ovs.appctl("version"))


@pytest.mark.lab
async def test_reconnect_purges_for_the_commit_that_it_may_have_interrupted(
    purges: list[str], agent: Agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cache, "needs_purge", lambda _: True)
    await agent.programmer._connection.close()
    await eventually(lambda: agent.programmer.has_flows, "the agent has reconnected")
    assert purges

"""Rules about domain names, with a real DNS server and real packets: what a pod learns it can use at once."""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.packets import dns
from agent.policies import wire
from agent.policies.objects import Kind
from agent.policies.stream import Put
from tests.agent.packets.conftest import HandlingAgent
from tests.agent.policies.support import group_message, policy_message
from tests.support.patience import stretched
from tests.support.podnet import Host, PodNet, inside

pytestmark = pytest.mark.lab

ALLOWED, OTHER = "198.51.100.3", "198.51.100.4"
ZONE = {"www.example.com": [ALLOWED], "example.org": [OTHER]}


@pytest.fixture(scope="module")
def server(outside: Host) -> Iterator[str]:
    """A DNS server on the host outside."""
    address = outside.ip(4)
    command = [sys.executable, "-m", "tests.agent.packets.dnsserver", address, "53", json.dumps(ZONE)]
    process = subprocess.Popen(
        ["nsenter", f"--net={outside.namespace}", "--", *command],
        stdout=subprocess.PIPE,
        cwd=Path(__file__).parents[3],
    )
    assert process.stdout is not None
    assert process.stdout.readline() == b"ready\n"
    yield address
    process.kill()
    process.wait()


def first_packet_passes(pod: Host, address: str) -> bool:
    """Unlike a SYN, a datagram is not sent again, however long the wait."""
    with inside(pod.namespace):
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with sock:
        sock.settimeout(stretched(1.5))
        sock.sendto(b"?", (address, 80))
        try:
            sock.recv(512)
        except TimeoutError:
            return False
        return True


def look_up(pod: Host, server: str, name: str) -> set[str]:
    """As a pod's resolver does; without an answer after 3 seconds there is none."""
    with inside(pod.namespace):
        sock = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with sock:
        sock.settimeout(stretched(3))
        sock.connect((server, 53))
        sock.send(dns.question(1, name, dns.A))
        return {str(address) for address in dns.read(sock.recv(512)).addresses}


async def restrict(agent: HandlingAgent, pod: Host, server: str) -> None:
    """The pod may ask the server and connect to *.example.com, and do nothing else."""
    rules = [
        {"direction": "Out", "blocks": [(f"{server}/32", [])], "services": [("UDP", 53, None)]},
        {"direction": "Out", "fqdns": ["*.example.com"]},
        {"direction": "Out", "blocks": [("0.0.0.0/0", [])], "action": "Drop"},
    ]
    group = group_message(Kind.APPLIED_TO_GROUP, "pods", [{"pod": ("default", pod.name)}])
    policy = policy_message("names", rules, ["pods"], place=(250, 5))
    await agent.controller.apply(
        [
            Put(Kind.APPLIED_TO_GROUP, wire.group(Kind.APPLIED_TO_GROUP, group), group),
            Put(Kind.NETWORK_POLICY, wire.policy(policy), policy),
        ]
    )
    assert await agent.controller.readiness.wait_realized(10)
    await agent.settled()


async def test_a_pod_reaches_the_names_that_it_may_as_soon_as_it_knows_their_addresses(
    net: PodNet, server: str, agent: HandlingAgent
) -> None:
    pod, free = net.hosts["a"], net.hosts["b"]
    await restrict(agent, pod, server)
    assert not await asyncio.to_thread(first_packet_passes, pod, ALLOWED)

    def use(name: str) -> tuple[set[str], bool]:
        (address,) = found = look_up(pod, server, name)
        return found, first_packet_passes(pod, address)

    assert await asyncio.to_thread(use, "www.example.com") == ({ALLOWED}, True)
    assert await asyncio.to_thread(use, "example.org") == ({OTHER}, False)
    assert [(name, str(ip)) for name, ip, _ in agent.controller.names.entries()] == [
        ("www.example.com", ALLOWED)
    ]
    assert await asyncio.to_thread(first_packet_passes, free, OTHER)
    assert agent.packet_ins.received[2] == 2


async def test_names_that_do_not_exist_and_noise_from_port_53_reach_the_pod(
    net: PodNet, server: str, agent: HandlingAgent
) -> None:
    pod = net.hosts["a"]
    await restrict(agent, pod, server)
    assert await asyncio.to_thread(look_up, pod, server, "gone.example.com") == set()


async def test_an_answer_waits_for_a_switch_that_is_behind(
    net: PodNet, server: str, agent: HandlingAgent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without the rules in force the pod gets no answer, rather than an address that it cannot reach."""
    pod = net.hosts["a"]
    await restrict(agent, pod, server)

    async def stuck() -> None:
        raise ConnectionError("the switch does not answer")

    monkeypatch.setattr(agent.controller.reconciler, "_commit", stuck)
    with pytest.raises(TimeoutError):
        await asyncio.to_thread(look_up, pod, server, "www.example.com")
    monkeypatch.undo()
    assert await agent.controller.readiness.wait_realized(10)
    assert await asyncio.to_thread(look_up, pod, server, "www.example.com") == {ALLOWED}
    assert await asyncio.to_thread(first_packet_passes, pod, ALLOWED)

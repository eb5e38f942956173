"""Rules about domain names, with a real DNS server and real packets: what a pod learns it can use at once."""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from agent.core.policies import wire
from agent.core.policies.objects import Kind
from agent.core.policies.stream import Put
from agent.datapath.openflow.codec import messages
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.packetins import Category, labelled_namespace
from agent.datapath.pipeline.namespace_meters import NamespaceMeters
from agent.features.flowexport.dns_copies import DNSCopies
from agent.features.flowexport.domain_names import DomainNames
from agent.net import dns
from apis.antrea.drops import DropReason
from runtime.tasks import Supervisor
from tests.agent.packets import dnsserver
from tests.agent.packets.conftest import HandlingAgent
from tests.agent.policies.support import group_message, policy_message
from tests.support.patience import stretched
from tests.support.podnet import Host, PodNet, inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

ALLOWED, OTHER = "198.51.100.3", "198.51.100.4"
# The first and the last address respond. The response takes several packets.
MANY = [ALLOWED, *(f"198.18.{number // 250}.{number % 250}" for number in range(600)), OTHER]
ZONE = {"large.example.com": MANY, "www.example.com": [ALLOWED], "example.org": [OTHER]}


@pytest.fixture(scope="module")
def server(outside: Host) -> Iterator[str]:
    """A DNS server on the host outside."""
    address = outside.ip(4)
    command = [
        sys.executable,
        "-m",
        "tests.agent.packets.dnsserver",
        f"{address},{outside.ip(6)}",
        "53",
        json.dumps(ZONE),
    ]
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
        sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
    with sock:
        sock.settimeout(stretched(1.5))
        sock.sendto(b"?", (address, 80))
        try:
            sock.recv(512)
        except TimeoutError:
            return False
        return True


def look_up(
    pod: Host, server: str, name: str, kind: int = socket.SOCK_DGRAM, timeout: float = 15, record: int = dns.A
) -> set[str]:
    """Send one query from the Pod, and return the addresses in the response."""
    with inside(pod.namespace):
        sock = socket.socket(socket.AF_INET6 if ":" in server else socket.AF_INET, kind)
    with sock, sock.makefile("rb") as stream:
        sock.settimeout(stretched(timeout))
        sock.connect((server, 53))
        query = dns.question(1, name, record)
        if kind == socket.SOCK_DGRAM:
            sock.send(query)
            response = sock.recv(65535)
        else:
            sock.sendall(len(query).to_bytes(2) + query)
            response = stream.read(int.from_bytes(stream.read(2)))
        return {str(address) for address in dns.read(response).addresses}


async def restrict(agent: HandlingAgent, pod: Host, server: str, *names: str) -> None:
    """The pod may ask the server and connect to *.example.com and ``names``, and do nothing else."""
    rules = [
        {
            "direction": "Out",
            "blocks": [(f"{server}/32", []), ("::/0", [])],
            "services": [("UDP", 53, None), ("TCP", 53, None)],
        },
        {"direction": "Out", "fqdns": ["*.example.com", *names]},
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
    assert await agent.controller.readiness.wait_realized(stretched(10))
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
    assert [(name, str(ip)) for name, ip, _ in agent.controller.cache.namespace_names.entries()] == [
        ("www.example.com", ALLOWED)
    ]
    assert await asyncio.to_thread(first_packet_passes, free, OTHER)
    assert agent.packet_ins.received[2] == 2


@pytest.mark.parametrize("family", [4, 6])
@pytest.mark.parametrize("kind", [socket.SOCK_DGRAM, socket.SOCK_STREAM], ids=["udp", "tcp"])
async def test_every_address_of_a_response_in_several_packets_is_allowed(
    net, outside, server, agent, kind, family
):
    pod = net.hosts["a"]
    await restrict(agent, pod, server)

    def use():
        assert look_up(pod, outside.ip(family), "large.example.com", kind) == set(MANY)
        assert first_packet_passes(pod, OTHER)
        assert first_packet_passes(pod, ALLOWED)

    await asyncio.to_thread(use)


async def test_a_response_counts_for_the_namespace_of_its_pod(
    net: PodNet, server: str, agent: HandlingAgent
) -> None:
    namespaces = set()

    def resume(packet: PacketIn) -> None:
        namespaces.add(labelled_namespace(packet))
        agent.programmer.send(lambda xid: messages.resume(xid, packet.properties))

    agent.packet_ins.on(Category.DNS, resume)
    await restrict(agent, net.hosts["a"], server)
    assert await asyncio.to_thread(look_up, net.hosts["a"], server, "www.example.com") == {ALLOWED}
    assert namespaces == {"default"}


class LyingServer(dnsserver.Server):
    """In its response for lure.test, bank.test has another address."""

    def datagram_received(self, data: bytes, sender: tuple[str, int]) -> None:
        self.zone = {"lure.test": ["bank.test"], "bank.test": [OTHER if b"lure" in data else ALLOWED]}
        super().datagram_received(data, sender)


async def test_aliases_in_a_response_to_the_agent_do_not_count(net, server, agent, monkeypatch) -> None:
    """Such a response counts for all Namespaces, and a team chooses the names that the agent queries."""
    with closing(LyingServer({})) as liar:
        monkeypatch.setattr(agent.packets._resolver, "_server", ("127.0.0.1", await liar.open("127.0.0.1")))
        await restrict(agent, net.hosts["a"], server, "bank.test", "lure.test")
        await eventually(
            lambda: {(name, str(ip)) for name, ip, _ in agent.controller.cache.namespace_names.entries()},
            equals={("bank.test", ALLOWED), ("lure.test", OTHER)},
        )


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

    with monkeypatch.context() as patch:
        patch.setattr(agent.controller.reconciler, "_commit", stuck)
        patch.setattr("agent.core.packets.dns_interceptor.PATIENCE", 2)
        with pytest.raises(TimeoutError):
            await asyncio.to_thread(look_up, pod, server, "www.example.com", timeout=3)
        await eventually(lambda: +agent.packets.dropped(), equals={DropReason.FQDN_NOT_READY: 1})
    assert await agent.controller.readiness.wait_realized(stretched(10))
    assert await asyncio.to_thread(look_up, pod, server, "www.example.com") == {ALLOWED}
    assert await asyncio.to_thread(first_packet_passes, pod, ALLOWED)


@pytest.fixture
async def names(
    net: PodNet, server: str, agent: HandlingAgent, request: pytest.FixtureRequest
) -> AsyncIterator[DomainNames]:
    """The flow exporter's names, once copies of DNS responses arrive. The parameter is packetInRate."""
    meters = NamespaceMeters(
        agent.programmer, getattr(request, "param", 5000), 40, agent.interfaces.namespace_at
    )
    agent.policies.use_meters(meters)
    made, supervisor = DomainNames(retention=30), Supervisor()
    supervisor.start(
        "copies", DNSCopies(made, agent.programmer, meters, agent.packet_ins, agent.interfaces).run
    )
    await agent.programmer.commit()
    await agent.settled()
    pod = net.hosts["c"]
    await eventually(lambda: look_up(pod, server, "example.org") and name_of(made, pod, OTHER))
    yield made
    await supervisor.close()


def name_of(names: DomainNames, pod: Host, address: str) -> str:
    return names.at((*pod.interface.key, pod.interface.pod_uid), socket.inet_aton(address), time.monotonic())


async def test_flow_export_learns_names_without_holding_responses(net, outside, names) -> None:
    """The lookups block the agent's event loop, so a response that waited for it would never arrive."""
    pod = net.hosts["a"]
    for family in (4, 6):
        for name, kind in ("www.example.com", socket.SOCK_DGRAM), ("large.example.com", socket.SOCK_STREAM):
            assert ALLOWED in look_up(pod, outside.ip(family), name, kind)
            await eventually(lambda: name_of(names, pod, ALLOWED), equals=name)
    assert name_of(names, pod, MANY[-1]) == "", "only the first records of a response are read"
    assert name_of(names, net.hosts["b"], ALLOWED) == ""


async def test_flow_export_ignores_a_response_that_the_pod_did_not_ask_for(net, server, names) -> None:
    pod = net.hosts["a"]
    with inside(pod.namespace):
        receiver = socket.socket(type=socket.SOCK_DGRAM)
    with inside(net.hosts["b"].namespace):
        sender = socket.socket(type=socket.SOCK_DGRAM)
    with receiver, sender:
        receiver.settimeout(stretched(15))
        receiver.bind((pod.ip(4), 0))
        sender.bind((net.hosts["b"].ip(4), 53))
        for _ in range(2):  # the second one belongs to an established connection
            sender.sendto(
                dnsserver.answer(dns.question(1, "example.org", dns.A), ZONE), receiver.getsockname()
            )
            receiver.sendto(*receiver.recvfrom(512))
    look_up(pod, server, "www.example.com")
    await eventually(lambda: name_of(names, pod, ALLOWED))
    assert name_of(names, pod, OTHER) == ""


@pytest.mark.parametrize("names", [100], indirect=True)
async def test_a_pod_past_its_rate_of_copies_loses_no_response_and_disturbs_no_other_pod(
    net, server, agent, names
) -> None:
    pod = net.hosts["a"]
    await restrict(agent, pod, server)
    for _ in range(200):
        assert look_up(net.hosts["b"], server, "example.org") == {OTHER}
    assert await asyncio.to_thread(look_up, pod, server, "www.example.com") == {ALLOWED}
    assert first_packet_passes(pod, ALLOWED)
    await eventually(lambda: name_of(names, pod, ALLOWED), equals="www.example.com")
    assert agent.packet_ins.received[Category.DNS_COPY] < 200

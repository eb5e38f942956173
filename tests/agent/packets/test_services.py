"""Services, with real packets: Open vSwitch balances them between endpoints, with our flows."""

from __future__ import annotations

import asyncio
import ipaddress
import re
import select
import socket
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio

from agent.datapath.pipeline.cache import DatapathCache
from agent.datapath.pipeline.client import GroupNumbers
from agent.features.proxy.model import BalancedPort, Endpoint, Frontend, FrontendType, PortKey
from agent.features.proxy.service_flows import ServiceFlows
from agent.net.model import Action, Direction, IPAddress, ServicePort
from agent.net.wellknown import VIRTUAL_IP
from lab.probing import Outcome, Prober
from lab.probing import Probe as Attempt
from tests.agent.packets.conftest import HandlingAgent
from tests.agent.packets.test_reject import rejecting
from tests.agent.pipeline.enforcing import members, port_of, three_pods
from tests.agent.pipeline.nodes import rule
from tests.support.patience import stretched
from tests.support.podnet import BRIDGE, Host, PodNet, inside

pytestmark = pytest.mark.lab

IN, OUT = Direction.INGRESS, Direction.EGRESS
ADDRESS = {4: ipaddress.ip_address("10.96.7.7"), 6: ipaddress.ip_address("fd00:96::7")}
EXTERNAL = {4: ipaddress.ip_address("203.0.113.7"), 6: ipaddress.ip_address("2001:db8:7::7")}
NODE = {4: ipaddress.ip_address("192.0.2.1"), 6: ipaddress.ip_address("2001:db8:2::1")}
NODE_PORT = 30080
VERSIONS = pytest.mark.parametrize("version", [4, 6], ids=["IPv4", "IPv6"])
PROTOCOLS = pytest.mark.parametrize("protocol", ["TCP", "UDP"])


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PodNet]:
    with three_pods(tmp_path_factory.mktemp("s"), proxy=True, proxy_all=True) as net:
        yield net


class Services:
    """The proxy's side of an agent: one Service at a time, on port 80."""

    def __init__(self, agent: HandlingAgent, run_dir: Path) -> None:
        self.agent = agent
        self.numbers = GroupNumbers(run_dir / "groups")
        self.flows = ServiceFlows(agent.programmer, agent.net.node, self.numbers)
        self.flows.install_static()
        self.flows.set_node_addresses(NODE.values())

    async def set(
        self, *endpoints: Host, version: int = 4, local_only: bool = False, at: int = 80, **more: object
    ) -> None:
        ready = tuple(
            Endpoint(
                address,
                8081 if host.name == "outside" else at,
                local=host.interface is not None,
                remote=host.name == "remote",
            )
            for host in endpoints
            for address in host.ips
            if address.version == version
        )
        await self.balance(ready, version, local_only, **more)

    async def balance(
        self, ready: tuple[Endpoint, ...], version: int = 4, local_only: bool = False, **more: object
    ) -> None:
        frontends = (
            Frontend(FrontendType.CLUSTER_IP, ADDRESS[version], 80, local_only),
            Frontend(FrontendType.NODE_PORT, None, NODE_PORT),
            Frontend(FrontendType.EXTERNAL_IP, EXTERNAL[version], 80),
        )
        port = BalancedPort("TCP", frontends, ready)
        if local_only:
            port = replace(port, cluster=None, local=tuple(each for each in ready if each.local))
        self.flows.apply({PortKey("default", "s", "", version): replace(port, **more)})  # type: ignore[arg-type]
        result = await self.agent.programmer.commit()
        assert not result.failures
        await self.agent.settled()

    def forget_connections(self) -> None:
        """Else a client that happens on an earlier one's UDP port is sent to that one's endpoint."""
        self.agent.net.ovs.appctl("dpctl/flush-conntrack")

    def asked(self) -> list[int]:
        """How many packets have opened a connection to each endpoint."""
        ovs = self.agent.net.ovs
        flows = ovs.ofctl("--names", "dump-flows", ovs.bridge(BRIDGE), "table=EndpointDNAT")
        return [int(count) for count in re.findall(r"n_packets=(\d+),.*reg3=.*actions=ct", flows)]

    def learned(self) -> list[str]:
        """The flows by which clients keep their endpoints."""
        return [
            flow for flow in self.agent.net.flows() if re.search("table=SessionAffinity.*priority=200", flow)
        ]


@pytest_asyncio.fixture
async def services(agent: HandlingAgent, outside: Host, tmp_path: Path) -> AsyncIterator[Services]:
    services = Services(agent, tmp_path)
    await agent.programmer.commit()
    services.forget_connections()
    yield services
    services.numbers.close()


async def ask(
    prober: Prober, source: Host, times: int = 1, version: int = 4, protocol: str = "TCP"
) -> Counter[str]:
    """Who answers, or what happens instead."""
    probe = Attempt(source.name, source.namespace, str(ADDRESS[version]), 80, protocol)
    results = await asyncio.to_thread(prober.probe_all, [probe] * times, stretched(2.0))
    return Counter(result.answer or result.outcome.value for result in results)


@VERSIONS
@PROTOCOLS
async def test_endpoints_get_about_equal_parts(
    net: PodNet, remote: Host, services: Services, prober: Prober, protocol: str, version: int
) -> None:
    a, b, c = net.hosts.values()
    await services.set(b, c, remote, version=version, protocol=protocol)
    found = await ask(prober, a, 150, version, protocol)
    assert set(found) == {"b", "c", "remote"}
    assert min(found.values()) > 20  # less is one in a million


async def test_each_of_hundreds_of_endpoints_gets_datagrams_of_a_client(
    net: PodNet, services: Services
) -> None:
    """Open vSwitch counts what it sends to each."""
    a, count = net.hosts["a"], 300
    nobody = ipaddress.ip_address("10.77.1.100")
    await services.balance(tuple(Endpoint(nobody, port) for port in range(1, count + 1)), protocol="UDP")

    def ask_from_many_ports() -> None:
        with inside(a.namespace):
            for _ in range(10 * count):
                with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
                    sock.sendto(b"?", (str(ADDRESS[4]), 80))

    found: list[int] = []
    async with asyncio.timeout(stretched(30)):
        while len(found) < count or min(found) == 0:
            await asyncio.to_thread(ask_from_many_ports)
            await services.agent.settled()
            found = services.asked()
    net.ovs.appctl("dpctl/flush-conntrack")  # others will ask from the same ports


@VERSIONS
async def test_a_client_keeps_its_endpoint_for_as_long_as_that_is_there(
    net: PodNet, remote: Host, services: Services, prober: Prober, version: int
) -> None:
    a, *others = *net.hosts.values(), remote

    async def kept() -> str:
        await ask(prober, a, 1, version)
        await services.agent.settled()
        (who,) = await ask(prober, a, 10, version)
        return who

    await services.set(*others, version=version, affinity=600)
    first = await kept()
    assert [flow for flow in services.learned() if "hard_timeout=600" in flow]
    await services.set(*(host for host in others if host.name != first), version=version, affinity=600)
    assert await kept() != first


def answers_to_burst(client: Host, address: IPAddress, count: int, patience: float = 5.0) -> Counter[bytes]:
    """Send a datagram from each of many ports without waiting, and count the answers."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    found: Counter[bytes] = Counter()
    with ExitStack() as stack:
        with inside(client.namespace):
            sockets = [stack.enter_context(socket.socket(family, socket.SOCK_DGRAM)) for _ in range(count)]
        for sock in sockets:
            sock.sendto(b"?", (str(address), 80))
        while sockets and (ready := select.select(sockets, [], [], stretched(patience))[0]):
            for sock in ready:
                found[sock.recv(100).strip()] += 1
                sockets.remove(sock)
    return found


@contextmanager
def late_revalidation(net: PodNet) -> Iterator[None]:
    """Keep the datapath's cached flows unchanged, as on a busy Node."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(DatapathCache, "forget", lambda _: asyncio.sleep(0))  # only old versions need it
        net.ovs.appctl("revalidator/pause")
        try:
            yield
        finally:
            net.ovs.appctl("revalidator/resume")


@VERSIONS
async def test_affinity_applies_from_the_first_connection(
    net: PodNet, remote: Host, services: Services, version: int
) -> None:
    a, *others = *net.hosts.values(), remote
    await services.set(*others, version=version, protocol="UDP", affinity=600)
    with late_revalidation(net):
        found = await asyncio.to_thread(answers_to_burst, a, ADDRESS[version], 30)
    assert list(found.values()) == [30]


async def test_a_deleted_service_does_not_lead_to_the_endpoints_of_a_new_one(
    net: PodNet, services: Services
) -> None:
    """A cached flow of the deleted Service still names its group."""
    a, b, c = net.hosts.values()

    def port(address: IPAddress, server: Host) -> BalancedPort:
        endpoint = Endpoint(ipaddress.ip_address(server.ip(4)), 80, local=True)
        unused = Endpoint(endpoint.ip, 9, local=True)  # a group with one bucket needs no second lookup
        return BalancedPort("UDP", (Frontend(FrontendType.CLUSTER_IP, address, 80),), (endpoint, unused))

    async def change(name: str, now: BalancedPort | None) -> None:
        services.flows.apply({PortKey("default", name, "", 4): now})
        assert not (await services.agent.programmer.commit()).failures

    await change("old", port(ADDRESS[4], b))
    await services.agent.settled()
    with late_revalidation(net):
        await asyncio.to_thread(answers_to_burst, a, ADDRESS[4], 1, 0.5)
        await change("old", None)
        await change("new", port(ADDRESS[4] + 1, c))
        assert b"c" not in await asyncio.to_thread(answers_to_burst, a, ADDRESS[4], 40, 1.0)
        assert set(await asyncio.to_thread(answers_to_burst, a, ADDRESS[4] + 1, 40, 2.0)) == {b"c"}


async def test_after_the_time_of_its_affinity_a_client_gets_any_endpoint(
    net: PodNet, services: Services, prober: Prober
) -> None:
    a, b, c = net.hosts.values()
    await services.set(b, c, affinity=1)
    seen: set[str] = set()
    async with asyncio.timeout(stretched(30)):
        while seen != {"b", "c"}:
            seen |= set(await ask(prober, a))


async def test_a_local_service_has_endpoints_of_this_node_only(
    net: PodNet, remote: Host, services: Services, prober: Prober
) -> None:
    a, b, _ = net.hosts.values()
    await services.set(b, remote, local_only=True)
    assert await ask(prober, a, 20) == {"b": 20}
    await services.set(remote, local_only=True)
    assert await ask(prober, a, 3) == {Outcome.REFUSED.value: 3}


async def test_who_answers_beyond_the_gateway_sees_the_virtual_address(
    net: PodNet, outside: Host, services: Services
) -> None:
    """Which the host would replace by its own. Given a program of the node that asks."""
    node, gateway = net.ovs.namespace, net.node.gateway_name
    virtual = str(VIRTUAL_IP[4])
    node.run("ip", "neigh", "replace", virtual, "lladdr", "aa:bb:cc:dd:ee:ff", "dev", gateway)
    node.run("ip", "route", "replace", virtual, "dev", gateway, "scope", "link")
    node.run("ip", "route", "replace", str(ADDRESS[4]), "via", virtual, "dev", gateway, "onlink")
    await services.set(outside)

    def ask_as_the_node() -> tuple[str, bytes]:
        with inside(outside.namespace):
            listening = socket.create_server((str(outside.ips[0]), 8081))
        with inside(node.path):
            sock = socket.socket()
        with listening, sock:
            listening.settimeout(stretched(5))
            sock.settimeout(stretched(5))
            sock.bind(("10.77.1.1", 0))
            sock.connect((str(ADDRESS[4]), 80))
            accepted, (source, _) = listening.accept()
            with accepted:
                accepted.send(b"!")
            return source, sock.recv(1)

    assert await asyncio.to_thread(ask_as_the_node) == (virtual, b"!")


@VERSIONS
@PROTOCOLS
async def test_a_pod_reaches_itself_by_its_service(
    net: PodNet, services: Services, prober: Prober, protocol: str, version: int
) -> None:
    a = net.hosts["a"]
    await services.set(a, version=version, protocol=protocol)
    assert await ask(prober, a, 3, version, protocol) == {"a": 3}


@VERSIONS
async def test_policies_do_not_keep_a_pod_from_itself(net: PodNet, services: Services, version: int) -> None:
    """By whichever address of its Service it asks. Each datagram is sent once."""
    a = net.hosts["a"]
    await services.set(a, version=version, protocol="UDP")
    await services.agent.set(rule("in", IN, isolated=[port_of(a)], action=None))
    entrances = ((ADDRESS[version], 80), (NODE[version], NODE_PORT), (EXTERNAL[version], 80))

    def ask_each() -> list[bytes]:
        answers = []
        for address, port in entrances:
            with inside(a.namespace):
                sock = socket.socket(socket.AF_INET if version == 4 else socket.AF_INET6, socket.SOCK_DGRAM)
            with sock:
                sock.settimeout(stretched(5))
                sock.connect((str(address), port))
                sock.send(b"?")
                answers.append(sock.recv(100))
        return answers

    assert await asyncio.to_thread(ask_each) == [b"a\n"] * 3


@VERSIONS
async def test_who_asks_where_nobody_is_learns_it(
    net: PodNet, services: Services, prober: Prober, version: int
) -> None:
    a = net.hosts["a"]
    await services.set(version=version)
    assert await ask(prober, a, 3, version) == {Outcome.REFUSED.value: 3}
    await services.set(version=version, protocol="UDP")
    assert await ask(prober, a, 3, version, "UDP") == {Outcome.UNREACHABLE.value: 3}


@VERSIONS
@PROTOCOLS
async def test_who_is_rejected_hears_it_from_the_service(
    net: PodNet, remote: Host, services: Services, prober: Prober, protocol: str, version: int
) -> None:
    """Whoever would have answered: the client itself, another pod of its node, or one of another node."""
    a, b, _ = net.hosts.values()
    refused = (Outcome.REFUSED if protocol == "TCP" else Outcome.UNREACHABLE).value
    everybody = [*members(a), *members(b), *members(remote)]
    for who, rejected in (
        ((a, b, remote), rejecting(OUT, members(a), everybody)),
        ((b,), rejecting(IN, members(a), [port_of(b)])),
    ):
        await services.set(*who, version=version, protocol=protocol)
        await services.agent.set(rejected)
        assert await ask(prober, a, 12, version, protocol) == {refused: 12}


@VERSIONS
async def test_several_datagrams_before_the_first_answer(
    net: PodNet, services: Services, version: int
) -> None:
    """As a resolver asks for both kinds of addresses at once."""
    a, b, _ = net.hosts.values()
    await services.set(b, version=version, protocol="UDP")

    def ask_at_once() -> list[bytes]:
        family = socket.AF_INET if version == 4 else socket.AF_INET6
        with inside(a.namespace):
            sock = socket.socket(family, socket.SOCK_DGRAM)
        with sock:
            sock.settimeout(stretched(2))
            sock.connect((str(ADDRESS[version]), 80))
            for _ in range(5):
                sock.send(b"?")
            return [sock.recv(100) for _ in range(5)]

    assert await asyncio.to_thread(ask_at_once) == [b"b\n"] * 5


LARGE_PORT = 9000
LARGE = bytes(range(256)) * 15  # in three packets


@VERSIONS
async def test_large_datagrams_arrive_whole(
    net: PodNet, remote: Host, services: Services, version: int
) -> None:
    """The first one of a connection, and its answer, each sent once."""
    a, b, _ = net.hosts.values()
    for server in (b, remote):
        await services.set(server, version=version, protocol="UDP", at=LARGE_PORT)
        assert await asyncio.to_thread(echoed, a, server, ADDRESS[version], 80) == LARGE
        services.forget_connections()


@VERSIONS
async def test_rules_about_ports_hold_for_large_datagrams(
    net: PodNet, services: Services, version: int
) -> None:
    """By whichever address the pod is asked."""
    a, b, _ = net.hosts.values()
    await services.set(b, version=version, protocol="UDP", at=LARGE_PORT)
    ways = ((ADDRESS[version], 80), (ipaddress.ip_address(b.ip(version)), LARGE_PORT))

    async def arrive(patience: float) -> list[bool]:
        return [await asyncio.to_thread(echoed, a, b, *way, patience) == LARGE for way in ways]

    everybody, about = ["0.0.0.0/0", "::/0"], (ServicePort("UDP", LARGE_PORT),)
    only = rule("in", IN, everybody, [port_of(b)], about, isolated=[port_of(b)])
    none = rule("out", OUT, members(a), everybody, about, action=Action.DROP, precedence=(250, 5.0, 0))
    await services.agent.set(only)
    assert await arrive(5.0) == [True, True]
    await services.agent.set(only, none)
    assert await arrive(1.0) == [False, False]


def echoed(client: Host, server: Host, address: IPAddress, port: int, patience: float = 5.0) -> bytes:
    """What comes back of a large datagram; nothing if it does not arrive."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    with inside(server.namespace):
        serving = socket.socket(family, socket.SOCK_DGRAM)
    with inside(client.namespace):
        asking = socket.socket(family, socket.SOCK_DGRAM)
    with serving, asking, suppress(TimeoutError):
        for sock in (serving, asking):
            sock.settimeout(patience)
        serving.bind(("", LARGE_PORT))
        asking.connect((str(address), port))
        asking.send(LARGE)
        serving.sendto(*serving.recvfrom(9000))
        return asking.recv(9000)
    return b""

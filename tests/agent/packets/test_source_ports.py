"""A client uses one source port for a Service and for its endpoint, on the userspace datapath."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from agent.core.nodes.ovs_abilities import translates_ports
from tests.agent.packets.test_services import (  # noqa: F401
    ADDRESS,
    IN,
    OUT,
    PROTOCOLS,
    VERSIONS,
    Services,
    services,
    test_a_pod_reaches_itself_by_its_service,
    test_affinity_applies_from_the_first_connection,
    test_large_datagrams_arrive_whole,
    test_rules_about_ports_hold_for_large_datagrams,
    test_several_datagrams_before_the_first_answer,
)
from tests.agent.pipeline.enforcing import members, port_of, three_pods
from tests.agent.pipeline.nodes import rule
from tests.support.patience import stretched
from tests.support.podnet import Host, PodNet, inside
from tests.support.ports import fresh_port

# ruff: noqa: F811
pytestmark = pytest.mark.lab

PORT = 9001


@pytest.fixture(scope="module")
def net(image_ovs: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[PodNet]:
    features = {"proxy": True, "proxy_all": True, "userspace_port_translation": True}
    with three_pods(tmp_path_factory.mktemp("s"), **features) as net:
        if not translates_ports(net.ovs.appctl("version")):
            pytest.skip("this version of Open vSwitch cannot translate the ports of direct connections")
        yield net


def exchange(client: Host, server: Host, protocol: str, addresses: list[tuple[str, int]]) -> list[bytes]:
    """Connect from one port to each address, and return each connection's echo of its address."""
    family = socket.AF_INET6 if ":" in addresses[0][0] else socket.AF_INET
    kind = socket.SOCK_STREAM if protocol == "TCP" else socket.SOCK_DGRAM
    source_port = fresh_port()
    with ExitStack() as stack:

        def bound(host: Host, port: int) -> socket.socket:
            with inside(host.namespace):
                sock = stack.enter_context(socket.socket(family, kind))
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.settimeout(stretched(5))
            sock.bind(("", port))
            return sock

        listener, pairs = bound(server, PORT), []
        if protocol == "TCP":
            listener.listen()
        for address in addresses:
            sock = bound(client, source_port)
            sock.connect(address)
            pairs.append((sock, stack.enter_context(listener.accept()[0]) if protocol == "TCP" else listener))
        echoes = []
        for sock, peer in pairs * 2:
            sock.send(sock.getpeername()[0].encode())
            peer.settimeout(stretched(5))
            data, sender = peer.recvfrom(100)
            peer.send(data) if protocol == "TCP" else peer.sendto(data, sender)
            echoes.append(sock.recv(100))
        return echoes


@VERSIONS
@PROTOCOLS
async def test_both_connections_work_in_either_order(
    net: PodNet, remote: Host, services: Services, protocol: str, version: int
) -> None:
    a, b, _ = net.hosts.values()
    everywhere = ["0.0.0.0/0", "::/0"]
    allowing = (  # each commits the connection once more
        rule("out", OUT, members(a), everywhere, isolated=members(a)),
        rule("in", IN, everywhere, [port_of(b)], isolated=[port_of(b)]),
    )
    for rules in ((), allowing):
        await services.agent.set(*rules)
        for server in (b, remote):
            await services.set(server, version=version, protocol=protocol, at=PORT)
            addresses = [(str(ADDRESS[version]), 80), (server.ip(version), PORT)]
            for order in (addresses, addresses[::-1]):
                echoes = await asyncio.to_thread(exchange, a, server, protocol, order)
                assert echoes == [ip.encode() for ip, _ in order] * 2

"""Packets for Services on their way between the node's own network and the bridge."""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from contextlib import suppress

import pytest

from agent.features.proxy.model import Frontend, FrontendType
from agent.net.wellknown import VIRTUAL_IP, VIRTUAL_NODE_IP
from tests.agent.proxy.hostworld import (
    CLIENT_IP,
    CLUSTER_IP,
    EXTERNAL_IP,
    GATEWAY_IP,
    NODE,
    NODE_IP,
    NODE_PORT,
    PORT,
    Seen,
    World,
    connect,
    ip,
    service,
    world,
)
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

VERSIONS = pytest.mark.parametrize("version", [4, 6])


@pytest.fixture(scope="module")
def served() -> Iterator[World]:
    """A Service for each family, at a ClusterIP, a NodePort and an external address."""
    with world("aohp") as made, made.agent() as agent:
        agent.apply({**service(4), **service(6)})
        yield made


@VERSIONS
def test_packets_from_outside_come_into_the_bridge(served: World, version: int) -> None:
    client, virtual = CLIENT_IP[version], str(VIRTUAL_NODE_IP[version])
    assert connect(served.client, NODE_IP[version], NODE_PORT) == Seen(client, virtual)
    assert connect(served.client, EXTERNAL_IP[version], PORT) == Seen(client, EXTERNAL_IP[version])


@VERSIONS
def test_so_do_the_nodes_own(served: World, version: int) -> None:
    gateway, virtual = GATEWAY_IP[version], str(VIRTUAL_NODE_IP[version])
    assert connect(served.node, CLUSTER_IP[version], PORT) == Seen(gateway, CLUSTER_IP[version])
    assert connect(served.node, EXTERNAL_IP[version], PORT) == Seen(gateway, EXTERNAL_IP[version])
    assert connect(served.node, NODE_IP[version], NODE_PORT) == Seen(gateway, virtual)


def test_programs_of_the_node_may_choose_their_address(served: World) -> None:
    gateway, virtual = GATEWAY_IP[4], str(VIRTUAL_NODE_IP[4])
    assert connect(served.node, CLUSTER_IP[4], PORT, own=NODE_IP[4]) == Seen(gateway, CLUSTER_IP[4])
    assert connect(served.node, "127.0.0.1", NODE_PORT) == Seen(gateway, virtual)


@VERSIONS
def test_what_the_bridge_sends_back_leaves_with_the_nodes_address(served: World, version: int) -> None:
    """An endpoint outside of the bridge, for a client outside of it."""
    with inside(served.client.path):
        listening = socket.create_server(
            (CLIENT_IP[version], 8080), family=socket.AF_INET if version == 4 else socket.AF_INET6
        )
    with listening:
        listening.settimeout(stretched(5))
        with inside(served.bridge.path):
            sock = socket.create_connection((CLIENT_IP[version], 8080), 5, (str(VIRTUAL_IP[version]), 0))
        with sock:
            assert listening.accept()[1][0] == NODE_IP[version]


async def test_datagrams_that_came_before_the_service_find_it(served: World) -> None:
    """The client goes on sending from one port. The kernel knows that as one connection, to nobody."""
    with inside(served.client.path):
        asking = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with inside(served.bridge.path):
        answering = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with asking, answering:
        answering.bind(("", 30053))
        answering.setblocking(False)
        asking.connect((NODE_IP[4], 30053))
        asking.send(b"?")
        with pytest.raises(ConnectionRefusedError):
            asking.recv(100)
        dns = Frontend(FrontendType.NODE_PORT, None, 30053)
        served.agents[0].apply(service(4, dns, name="dns", protocol="UDP"))

        def heard() -> bool:
            with suppress(ConnectionRefusedError):
                asking.send(b"?")
            try:
                return answering.recvfrom(100)[1][0] == CLIENT_IP[4]
            except BlockingIOError:
                return False

        await eventually(heard, in_thread=True)


def test_a_kube_proxy_that_still_runs_comes_second(served: World) -> None:
    """Its chains stand where both of its modes have them."""
    rules = "\n".join(
        f"add chain ip kube-proxy {name} {{ type nat hook {name} priority -100; }}\n"
        f"add rule ip kube-proxy {name} tcp dport {{ {NODE_PORT}, {PORT} }} dnat to 192.0.2.77"
        for name in ("prerouting", "output")
    )
    served.node.run("sh", "-c", f"nft -f - <<'END'\nadd table ip kube-proxy\n{rules}\nEND\n")
    try:
        test_packets_from_outside_come_into_the_bridge(served, 4)
        assert connect(served.node, NODE_IP[4], NODE_PORT) == Seen(GATEWAY_IP[4], str(VIRTUAL_NODE_IP[4]))
        assert connect(served.node, EXTERNAL_IP[4], PORT) == Seen(GATEWAY_IP[4], EXTERNAL_IP[4])
    finally:
        served.node.run("nft", "delete", "table", "ip", "kube-proxy")


def test_pods_do_not_reach_local_servers_of_the_node(served: World) -> None:
    with inside(served.node.path):
        local = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with inside(served.bridge.path):
        cable = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    with local, cable:
        local.bind(("", 9999))
        local.settimeout(stretched(5))
        cable.bind(("eth0", 0))
        for source, destination in (
            ("10.77.1.3", "127.0.0.1"),
            ("127.0.0.1", "10.77.1.1"),
            ("10.77.1.3", "10.77.1.1"),
        ):
            cable.send(datagram(source, destination))
        assert local.recvfrom(100)[1][0] == "10.77.1.3"
        local.settimeout(0)
        with pytest.raises(BlockingIOError):
            local.recv(100)


def datagram(source: str, destination: str) -> bytes:
    """From a pod to port 9999, in a frame for the gateway."""
    frame = bytes.fromhex(NODE.gateway_mac.replace(":", "")) + bytes.fromhex("aabbccddeeff0800")
    head = struct.pack(
        "!BBHHHBBH4s4s", 0x45, 0, 29, 1, 0, 64, 17, 0, ip(source).packed, ip(destination).packed
    )
    total = sum(struct.unpack("!10H", head))
    total = (total & 0xFFFF) + (total >> 16)
    checksum = ~((total & 0xFFFF) + (total >> 16)) & 0xFFFF
    return (
        frame
        + head[:10]
        + struct.pack("!H", checksum)
        + head[12:]
        + struct.pack("!HHHHc", 5000, 9999, 9, 0, b"!")
    )

"""The host redirects single ports of an external IP that is on its own interface."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace

import pytest

from agent.features.proxy.model import Changes, Frontend, FrontendType
from tests.agent.proxy.hostworld import (
    CLIENT_IP,
    GATEWAY_IP,
    NODE,
    NODE_PORT,
    PORT,
    Seen,
    World,
    connect,
    ip,
    service,
    world,
)
from tests.support.ovs import Namespace
from tests.support.patience import stretched
from tests.support.podnet import inside, udp_socket
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab

SHARED_IP = {4: "192.0.2.150", 6: "2001:db8::150"}
VERSIONS = pytest.mark.parametrize("version", [4, 6])
IP_MTU, IPV6_MTU = 14, 24


@pytest.fixture(scope="module")
def shared() -> Iterator[World]:
    with world("aosh") as made:
        for version, address in SHARED_IP.items():
            made.node.run("ip", "address", "add", address, "dev", "eth0", *["nodad"] * (version == 6))
            made.bridge.run("ip", "address", "add", address, "dev", "lo")
        made.node.run("ip", "link", "set", "antrea-gw0", "mtu", str(NODE.mtu))
        made.node.run("sysctl", "net.ipv4.conf.all.rp_filter=1")
        yield made


def services(*ports: int, protocol: str = "TCP") -> Changes:
    return {
        key: balanced
        for version, address in SHARED_IP.items()
        for port in ports
        for key, balanced in service(
            version,
            Frontend(FrontendType.LOAD_BALANCER, ip(address), port),
            port=str(port),
            protocol=protocol,
        ).items()
    }


def path_mtu(sock: socket.socket) -> int:
    option = (socket.SOL_IP, IP_MTU) if sock.family == socket.AF_INET else (socket.IPPROTO_IPV6, IPV6_MTU)
    return sock.getsockopt(*option)


def listen(namespace: Namespace, port: int) -> socket.socket:
    with inside(namespace.path):
        return socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)


@pytest.mark.parametrize("fib", [True, False])
def test_the_bridge_sees_the_original_addresses_also_with_kube_proxy(shared: World, fib: bool) -> None:
    rule = f"ip daddr {SHARED_IP[4]} tcp dport {PORT} dnat to 192.0.2.77"
    rules = "".join(
        f"chain {hook} {{ type nat hook {hook} priority -100; {rule}; }}\n"
        for hook in ("prerouting", "output")
    )
    shared.node.run("nft", f"table ip kube-proxy {{\n{rules}}}")
    try:
        with shared.agent(node=replace(NODE, nft_fib=fib)) as agent:
            agent.apply(services(PORT))
        for version, address in SHARED_IP.items():  # the agent has stopped
            assert connect(shared.client, address, PORT) == Seen(CLIENT_IP[version], address)
            assert connect(shared.node, address, PORT) == Seen(GATEWAY_IP[version], address)
    finally:
        shared.node.run("nft", "delete table ip kube-proxy")


def test_a_service_gets_the_api_servers_address_but_not_its_port(shared: World) -> None:
    address = SHARED_IP[4]
    with shared.agent(api_server=(ip(address), NODE_PORT)) as agent, listen(shared.node, NODE_PORT) as server:
        agent.apply(services(PORT, NODE_PORT))
        assert connect(shared.client, address, PORT) == Seen(CLIENT_IP[4], address)
        with inside(shared.client.path), socket.create_connection((address, NODE_PORT), stretched(5)):
            server.settimeout(stretched(5))
            server.accept()[0].close()


def test_a_service_gets_no_port_of_a_nodes_address(shared: World) -> None:
    with shared.agent(untouched=(ip(SHARED_IP[4]),)) as agent:
        agent.apply(services(PORT))
        assert connect(shared.client, SHARED_IP[4], PORT) is None
        assert connect(shared.client, SHARED_IP[6], PORT)


@VERSIONS
def test_a_client_learns_the_gateways_mtu(shared: World, version: int) -> None:
    address, payload = SHARED_IP[version], bytes(1452)
    with (
        shared.agent() as agent,
        udp_socket(shared.client.path, CLIENT_IP[version]) as client,
        udp_socket(shared.bridge.path, address, 53) as server,
    ):
        agent.apply(services(53, protocol="UDP"))
        client.connect((address, 53))
        client.send(payload)
        wait_until(lambda: client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == errno.EMSGSIZE)
        client.send(payload)
        for sock in (client, server):
            sock.settimeout(stretched(10))
        received, sender = server.recvfrom(2000)
        assert (received, sender[:2]) == (payload, client.getsockname()[:2])
        server.sendto(b"!", sender)
        assert client.recv(1) == b"!"


@VERSIONS
def test_an_endpoint_learns_the_mtu_of_the_path_to_a_client(shared: World, version: int) -> None:
    """The client's namespace is the router of a narrow link to a remote client."""
    address, remote = SHARED_IP[version], {4: "198.18.0.2", 6: "2001:db8:9::2"}[version]
    router, length = remote[:-1] + "1", {4: 24, 6: 64}[version]
    with Namespace(f"{shared.client.name}-far") as far, shared.agent() as agent:
        link = f"far{version}"
        shared.client.run("ip", "link", "add", link, "type", "veth", "peer", "name", link, "netns", far.name)
        for host, own in ((shared.client, router), (far, remote)):
            host.run("ip", "link", "set", link, "mtu", "1300", "up")
            host.run("ip", "address", "add", f"{own}/{length}", "dev", link, *["nodad"] * (version == 6))
        shared.client.run("sysctl", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
        far.run("ip", "route", "add", address, "via", router)
        shared.node.run("ip", "route", "replace", remote, "via", CLIENT_IP[version])
        shared.bridge.run("ip", "route", "replace", remote, "via", GATEWAY_IP[version])
        agent.apply(services(54, protocol="UDP"))
        with udp_socket(far.path, remote) as client, udp_socket(shared.bridge.path, address, 54) as server:
            server.settimeout(0.5)

            def receive() -> tuple[str, int]:
                client.sendto(b"?", (address, 54))
                return server.recvfrom(1)[1]

            sender = wait_until(receive, ignoring=TimeoutError)

            def mtu() -> int:
                server.connect(sender)
                with suppress(OSError):
                    server.send(bytes(1380))
                return path_mtu(server)

            wait_until(lambda: mtu() == 1300)


def test_only_addresses_outside_the_hosts_subnets_have_routes(shared: World) -> None:
    frontends = [
        Frontend(FrontendType.LOAD_BALANCER, ip("192.0.2.151"), PORT),
        Frontend(FrontendType.LOAD_BALANCER, ip("192.0.2.152"), PORT, direct_return=True),
        Frontend(FrontendType.LOAD_BALANCER, ip("192.0.2.153"), PORT, announced=True),
        Frontend(FrontendType.LOAD_BALANCER, ip("203.0.113.154"), PORT),
    ]

    def routed() -> set[str]:
        return {line.split()[0] for line in shared.routes()} & {str(each.ip) for each in frontends}

    with shared.agent() as agent:
        agent.apply(service(4, *frontends))
        assert routed() == {"192.0.2.152", "192.0.2.153", "203.0.113.154"}
        shared.node.run("ip", "address", "add", "203.0.113.1/24", "dev", "eth0")
        wait_until(lambda: routed() == {"192.0.2.152", "192.0.2.153"})

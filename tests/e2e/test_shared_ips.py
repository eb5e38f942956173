"""Services at an IP that keepalived or kube-vip puts on a Node's interface, with proxyAll."""

from __future__ import annotations

import asyncio
import shutil
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager
from pathlib import Path

import pytest

from client.rest import MERGE_PATCH
from lab.addressing import OUTSIDE
from lab.nodes.topology import SWITCHES
from tests.e2e.servicelab import ServiceLab
from tests.e2e.test_restarts import PORT
from tests.e2e.test_services import lab, world
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.ports import fresh_port
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]
__all__ = ["lab", "world"]

NODES = ("node-1", "node-2")
CLIENTS = ("outside", *NODES, "client", "stranger")
LOST = "timeout"


async def _patch(world: ServiceLab, name: str, document: dict[str, object]) -> None:
    path = f"/api/v1/namespaces/default/services/{name}{'/status' if 'status' in document else ''}"
    await world.client.request("PATCH", path, body=document, content_type=MERGE_PATCH)


def _uplink(world: ServiceLab) -> str:
    listed = world.lab.run_on_node("node-1", ["ip", "-brief", "address", "show", "to", "172.31.0.1"]).stdout
    return listed.split()[0].partition("@")[0]


def _has(world: ServiceLab, node: str, ips: Sequence[str]) -> bool:
    listed = world.lab.run_on_node(node, ["ip", "address", "show"]).stdout
    return all(f" {ip}/" in listed for ip in ips)


@asynccontextmanager
async def _keepalived(
    world: ServiceLab, node: str, priority: int, ips: Sequence[str], directory: Path
) -> AsyncIterator[None]:
    """Run keepalived on a Node. At the end of the block, it removes the IPs."""
    config = directory / f"{node}.conf"
    config.write_text(
        "".join(
            f"vrrp_instance v{number} {{\n interface {_uplink(world)}\n virtual_router_id {number}\n"
            f" priority {priority}\n virtual_ipaddress {{\n {ip}\n }}\n}}\n"
            for number, ip in enumerate(ips, 1)
        )
    )
    pids = (f"--pid={directory}/{node}.pid", f"--vrrp_pid={directory}/{node}-vrrp.pid")
    command = ("keepalived", "--dont-fork", "--vrrp", "--log-console", "--no-syslog", f"--use-file={config}")
    process = await asyncio.create_subprocess_exec(
        "nsenter", f"--net={world.namespace(node)}", *command, *pids
    )
    try:
        yield
    finally:
        process.terminate()
        await process.wait()


@contextmanager
def _on_interface(world: ServiceLab, ips: Sequence[str]) -> Iterator[None]:
    """Add the IPs to node-1 as kube-vip does."""

    def change(verb: str) -> None:
        for ip in ips:
            options = ["preferred_lft", "0", *["nodad"] * (":" in ip)] if verb == "add" else []
            address = f"{ip}/{128 if ':' in ip else 32}"
            command = ["nsenter", f"--net={world.namespace('node-1')}", "ip", "address", verb, address]
            subprocess.run([*command, "dev", _uplink(world), *options], check=True)
            # This route wins over the lab's own load balancer, which would use both Nodes.
            route = ["ip", "-n", world.lab.directory.control_netns, "route", verb, ip]
            subprocess.run([*route, "dev", SWITCHES[0], "table", "local"], check=True)

    change("add")
    try:
        yield
    finally:
        change("del")


async def _expect_host_port(world: ServiceLab, node: str, ips: Sequence[str]) -> None:
    """Check that all clients reach a server of the Node at a port that no Service has."""
    port = fresh_port()
    with inside(world.namespace(node)):
        server = socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)

    def connects(who: str, ip: str) -> bool:
        with inside(world.namespace(who)), socket.create_connection((ip, port), stretched(2)):
            return True

    with server:
        for who in CLIENTS:
            for ip in ips:
                await eventually(lambda who=who, ip=ip: connects(who, ip), in_thread=True, ignoring=OSError)


@pytest.mark.skipif(not shutil.which("keepalived"), reason="keepalived is not installed")
async def test_a_service_follows_the_address_that_keepalived_moves(world: ServiceLab, tmp_path: Path) -> None:
    ips = ("172.31.0.150", "fd00:31::150")

    async def check(node: str) -> None:
        await eventually(lambda: _has(world, node, ips), in_thread=True)
        for who in CLIENTS:
            for protocol in ("TCP", "UDP"):
                await world.expect(who, ips, {"one", "two"}, protocol=protocol)
        await _expect_host_port(world, node, ips)

    async with (
        world.service("web", externalIPs=list(ips)),
        _keepalived(world, "node-2", 100, ips, tmp_path),
    ):
        async with _keepalived(world, "node-1", 200, ips, tmp_path):
            await check("node-1")
        await check("node-2")


async def test_an_address_on_an_interface_honors_traffic_policy_and_source_ranges(world: ServiceLab) -> None:
    ips = ("172.31.0.151", "fd00:31::151")
    with _on_interface(world, ips):
        async with world.service("web", type="LoadBalancer", externalTrafficPolicy="Local"):
            await _patch(world, "web", {"status": {"loadBalancer": {"ingress": [{"ip": ip} for ip in ips]}}})
            await world.expect("outside", ips, {"one"})
            for who in CLIENTS[1:]:
                await world.expect(who, ips, {"one", "two"})
            await _expect_host_port(world, "node-1", ips)

            await _patch(world, "web", {"spec": {"externalTrafficPolicy": "Cluster"}})
            ranges = {
                "outside": [f"{OUTSIDE[4]}/32", f"{OUTSIDE[6]}/128"],
                "node-1": ["172.31.0.1/32", "fd00:31::1/128"],
            }
            for allowed, networks in ranges.items():
                await _patch(world, "web", {"spec": {"loadBalancerSourceRanges": networks}})
                await world.expect(allowed, ips, {"one", "two"})
                for who in sorted({*CLIENTS} - {allowed}):
                    await world.expect(who, ips, {LOST}, times=2)


async def test_an_address_on_an_interface_keeps_client_ips_and_reports_errors(world: ServiceLab) -> None:
    ips, large = ("172.31.0.152", "fd00:31::152"), bytes(range(256)) * 15
    ports = [{"name": "udp", "protocol": "UDP", "port": PORT}]
    with _on_interface(world, ips):
        async with world.service("echo", app="client", ports=ports, externalIPs=list(ips)):
            for version, ip in zip((4, 6), ips, strict=True):
                for question in (b"?", large):
                    assert (
                        await world.known_as("outside", "client", ip, PORT, question=question)
                        == OUTSIDE[version]
                    )
        async with world.service("empty", app="none", externalIPs=list(ips)):
            with inside(world.namespace("node-1")):  # so that the host itself would not refuse
                server = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
            with server:
                server.bind(("", 80))
                await world.expect("outside", ips, {"unreachable"}, protocol="UDP", times=2)


async def test_an_address_on_an_interface_uses_nat_in_place_of_dsr(world: ServiceLab) -> None:
    ip, mode = "172.31.0.153", {"service.antrea.io/load-balancer-mode": "dsr"}
    async with world.service("direct", app="stranger", annotations=mode, externalIPs=[ip]):
        with _on_interface(world, [ip]):
            await world.expect("outside", [ip], {"stranger"})


async def test_the_nodes_own_connections_outlive_the_arrival_of_an_address(world: ServiceLab) -> None:
    """The first IP has a route into the bridge until it arrives. The second is in the Node's subnet."""
    ips, port = ("203.0.113.9", "172.31.0.154"), fresh_port()
    with ExitStack() as stack:
        with inside(world.namespace("client")):
            server = stack.enter_context(socket.create_server(("", port)))
        ports = [{"name": "ready", "port": 80}, {"name": "talk", "port": port}]
        async with world.service("talk", app="client", ports=ports, externalIPs=list(ips)):
            await world.expect("node-1", ips, {"client"}, times=1)
            pairs = []
            for ip in ips:
                with inside(world.namespace("node-1")):
                    client = stack.enter_context(socket.create_connection((ip, port), stretched(10)))
                pairs.append((stack.enter_context(server.accept()[0]), client))

            def talk() -> None:
                for sender, receiver in (*pairs, *(pair[::-1] for pair in pairs)):
                    receiver.settimeout(stretched(10))
                    sender.send(b"?")
                    assert receiver.recv(1) == b"?"

            with _on_interface(world, ips):
                await asyncio.to_thread(talk)
                await world.expect("node-1", ips, {"client"}, times=1)
            await asyncio.to_thread(talk)


async def test_only_the_node_reaches_its_isolated_pod_through_an_address_on_its_interface(
    world: ServiceLab,
) -> None:
    ips = ("172.31.0.155", "fd00:31::155")
    isolation = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "isolated"},
        "spec": {"podSelector": {"matchLabels": {"app": "client"}}},
    }
    with _on_interface(world, ips):
        async with world.service("isolated", app="client", externalIPs=list(ips)):
            await world.expect("outside", ips, {"client"}, times=2)
            async with world.given(isolation):
                for who in ("outside", "node-2", "one"):
                    await world.expect(who, ips, {LOST}, times=2)
                await world.expect("node-1", ips, {"client"}, times=2)

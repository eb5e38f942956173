"""The paths between clusters: direct, and translated as upstream's."""

from __future__ import annotations

import asyncio
import itertools
import shutil
import socket
import struct
from pathlib import Path

import pytest

from agent.net.frame import frame
from apis.antrea.drops import DropReason
from client.resources import SERVICES
from lab.inventory import LabPod
from lab.nodes import netns
from lab.probing import Outcome
from tests.docs.reader import LabReader
from tests.e2e.multicluster import traffic
from tests.e2e.multicluster.testbed import Bed
from tests.e2e.multicluster.traffic import NODES, PORT, Connection
from tests.support.drops import counted
from tests.support.pathmtu import narrowed, wait_for_status
from tests.support.waiting import eventually

CLUSTER_MAC, NODE_MAC = bytes.fromhex("aabbccddeef0"), bytes.fromhex("aabbccddeeff")
GENEVE, GENEVE_PORT = bytes.fromhex("0000655800000000"), 6081


async def start_pods(bed: Bed, cluster: int, app: str) -> list[LabPod]:
    return await asyncio.gather(*(bed.pod(cluster, f"{app}-{node}", node, {"app": app}) for node in NODES))


async def expect_backends(bed: Bed, client: LabPod, address: str, backends: list[LabPod]) -> None:
    """Wait until each backend has answered at a Service's address, on both of its named ports."""
    expected = {(pod.key, protocol) for pod in backends for protocol in ("TCP", "UDP")}
    seen = set()

    async def all_answered() -> bool:
        for protocol in ("TCP", "UDP") * 4:
            seen.add(((await bed.expect(client, address, protocol=protocol)).answer, protocol))
        return seen >= expected

    await eventually(all_answered, f"answers from all of {expected}", timeout=90)
    assert seen == expected


async def check_direct_path(bed: Bed, east: list[LabPod], west: list[LabPod]) -> None:
    await bed.export(1, "east")
    await bed.export(2, "west")
    for cluster, clients in ((1, east), (2, west)):
        for client, (name, backends) in itertools.product(clients, (("east", east), ("west", west))):
            await expect_backends(bed, client, await bed.imported(cluster, name), backends)
    for client, server in itertools.product(east, west):
        connection = Connection(bed, client, server)
        connection.exchange()
        assert connection.source == client.ips[0]


async def check_translated_path(bed: Bed, east: list[LabPod], west: list[LabPod], source: str) -> str:
    """Check Pod-to-Pod traffic, and a Service whose endpoints are ClusterIPs. Return its address."""
    await traffic.import_as_upstream(bed)
    ports = [{"name": protocol.lower(), "protocol": protocol, "port": 80} for protocol in ("TCP", "UDP")]

    async def service(cluster: int, name: str, **spec: object) -> str:
        document = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}}
        await bed.apply(cluster, {**document, "spec": {"ports": ports, **spec}})
        return str((await bed.get(cluster, SERVICES.path(name, bed.namespace)))["spec"]["clusterIP"])

    exported = [await service(n, "web", selector={"app": app}) for n, app in ((1, "east"), (2, "west"))]
    address = await service(1, "antrea-mc-web")
    endpoints = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": "mirrored", "labels": {"kubernetes.io/service-name": "antrea-mc-web"}},
        "addressType": "IPv4",
        "ports": ports,
        "endpoints": [{"addresses": [ip]} for ip in exported],
    }
    await bed.apply(1, endpoints)
    for client in east:
        await expect_backends(bed, client, address, east + west)
        for server in west:
            connection = Connection(bed, client, server)
            connection.exchange()
            assert connection.source == source
    return exported[1]


async def deny(bed: Bed, action: str, **rule: object) -> None:
    """Apply an ingress rule to the test's Pods in cluster 2."""
    spec = {"priority": 1, "appliedTo": [{"podSelector": {}}], "ingress": [{"action": action, **rule}]}
    kind = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "NetworkPolicy"}
    await bed.apply(2, {**kind, "metadata": {"name": "deny"}, "spec": spec})


class TestGateways:
    @pytest.mark.skipif(not shutil.which("kubectl"), reason="kubectl is not installed")
    async def test_the_manual_makes_nodes_gateways(self, bed: Bed, tmp_path: Path) -> None:
        bed.cleanup.push_async_callback(bed.clusterset.set_gateways, 1, NODES)
        await bed.clusterset.set_gateways(1, NODES[:1])
        await traffic.wait_connected(bed, (1, 2))
        assert "node-1" in LabReader(tmp_path, bed.lab(1)).follow("tasks/multicluster-gateways.md")
        await traffic.wait_connected(bed)

    async def test_direct_peers_reach_services_and_pods_with_their_own_addresses(self, bed: Bed) -> None:
        await traffic.use_one_gateway(bed)
        east, west = await start_pods(bed, 1, "east"), await start_pods(bed, 2, "west")
        await check_direct_path(bed, east, west)

    async def test_gateways_count_packets_whose_ttl_runs_out(self, bed: Bed) -> None:
        await traffic.use_one_gateway(bed)
        client, server = await bed.pod(1, "client", "node-2"), await bed.pod(2, "web", "node-2")
        await bed.expect(client, server)
        sender = traffic.udp_socket(bed, client.netns)
        for ttl, lab in (2, bed.lab(1)), (3, bed.lab(2)):
            before = counted(lab, "node-1")[DropReason.TTL_EXPIRED]
            sender.setsockopt(socket.SOL_IP, socket.IP_TTL, ttl)
            sender.sendto(b"x", (server.ips[0], PORT))
            await eventually(
                lambda lab=lab: counted(lab, "node-1")[DropReason.TTL_EXPIRED], equals=before + 1
            )

    async def test_status_names_the_mtu_of_a_narrow_link_and_no_gateway_fails(self, bed: Bed) -> None:
        lab = bed.lab(2)
        await traffic.wait_connected(bed)
        log = lab.directory.node("node-1").log / "antrea-agent.log"
        failures = log.read_text().count("does not answer probes")
        with narrowed(lab, "wan", 1400):
            expected = "Problem .* Set defaultMTU to 1350 in every member.* 2/2 reachable"
            await asyncio.to_thread(wait_for_status, lab, expected, "mc status")
        await asyncio.to_thread(wait_for_status, lab, "OK full-size packets pass on 4/4", "mc status")
        assert log.read_text().count("does not answer probes") == failures

    async def test_translated_peers_exchange_upstreams_packets(self, bed: Bed) -> None:
        await traffic.use_one_gateway(bed)
        east, west = await start_pods(bed, 1, "east"), await start_pods(bed, 2, "west")
        local, remote = [(await traffic.gateways(bed, cluster))[0]["gatewayIP"] for cluster in (1, 2)]
        service = await check_translated_path(bed, east, west, local)

        wire = traffic.capture(bed, 2, "node-1")
        await bed.expect(east[1], service)
        outer = socket.inet_aton(local) + socket.inet_aton(remote)
        inner = socket.inet_aton(local) + socket.inet_aton(service)
        packet = next(each for each in traffic.drain(wire) if (each[26:34], each[76:84]) == (outer, inner))
        assert (int.from_bytes(packet[36:38]), packet[42:46]) == (GENEVE_PORT, GENEVE[:4])
        assert packet[50:56] == CLUSTER_MAC
        gateway = await traffic.run_on(bed.lab(1), "node-1", "ip", "link", "show", "antrea-gw0")
        assert packet[56:62].hex(":") in gateway

        await deny(bed, "Reject")
        for client, target in itertools.product(east, [*west, service]):
            await bed.expect(client, target, Outcome.REFUSED)

    async def test_tunnels_are_accepted_from_known_gateways_with_their_own_ranges(self, bed: Bed) -> None:
        await traffic.wait_connected(bed)
        gateway = (await traffic.gateways(bed, 2))[0]
        server = await bed.pod(2, "server", gateway["metadata"]["name"])
        received = traffic.udp_socket(bed, server.netns, PORT)
        known = traffic.udp_socket(bed, bed.lab(1).node_netns("node-1"))
        unknown = traffic.udp_socket(bed, netns.path_of(bed.lab(1).directory.control_netns))
        wire = traffic.capture(bed, 2, server.node)
        cases = (
            (unknown, CLUSTER_MAC, "10.10.0.99", b"unknown gateway"),
            (unknown, NODE_MAC, "10.11.1.99", b"unknown node"),
            (known, NODE_MAC, "10.11.1.99", b"gateway as a node"),
            (known, CLUSTER_MAC, "10.11.1.99", b"local source"),
            (known, CLUSTER_MAC, "10.12.0.99", b"third cluster's source"),
            (known, CLUSTER_MAC, "10.10.0.99", b"valid"),
        )
        for _ in range(2):
            for sender, mac, source, text in cases:
                datagram = struct.pack("!HHHH", PORT, PORT, 8 + len(text), 0) + text
                addresses = socket.inet_aton(source), socket.inet_aton(server.ips[0])
                packet = frame(
                    mac, bytes.fromhex("020000000001"), *addresses, socket.IPPROTO_UDP, datagram, 64
                )
                sender.sendto(GENEVE + packet, (gateway["gatewayIP"], GENEVE_PORT))
            assert received.recv(100) == b"valid"
        assert list(traffic.drain(received)) == []
        arrived = b"".join(traffic.drain(wire))
        assert all(text in arrived for *_, text in cases)

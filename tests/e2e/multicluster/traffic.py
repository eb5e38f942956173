"""Connections, packet captures and faults for the gateway tests."""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from apis.multicluster.names import MEMBER_NAMESPACE
from client.resources import CLUSTER_INFO_IMPORTS, GATEWAYS
from lab.handle import Lab
from lab.inventory import LabPod
from lab.supervisor.multicluster import MEMBER
from tests.e2e.multicluster.testbed import Bed
from tests.support.patience import stretched
from tests.support.podnet import inside
from tests.support.waiting import eventually

PORT = 7000
NODES = ("node-1", "node-2")


def open_socket(bed: Bed, netns: str | Path | None, *arguments: int) -> socket.socket:
    with inside(str(netns)):
        opened = bed.cleanup.enter_context(socket.socket(*arguments))
    opened.settimeout(stretched(45))
    return opened


def udp_socket(bed: Bed, netns: str | Path | None, port: int = 0) -> socket.socket:
    opened = open_socket(bed, netns, socket.AF_INET, socket.SOCK_DGRAM)
    opened.bind(("", port))
    return opened


def capture(bed: Bed, cluster: int, node: str) -> socket.socket:
    """Start capturing the frames of a node's uplink."""
    opened = open_socket(bed, bed.lab(cluster).node_netns(node), socket.AF_PACKET, socket.SOCK_RAW)
    opened.setsockopt(socket.SOL_SOCKET, 33, 16 << 20)  # SO_RCVBUFFORCE
    opened.bind(("eth0", 3))
    return opened


def drain(opened: socket.socket) -> Iterator[bytes]:
    opened.setblocking(False)
    with suppress(BlockingIOError):
        while True:
            yield opened.recv(65535)


class Connection:
    """A TCP connection between two Pods. ``source`` is the client's address as the server sees it."""

    def __init__(self, bed: Bed, client: LabPod, server: LabPod) -> None:
        with open_socket(bed, server.netns) as listener:
            listener.listen()
            self._client = open_socket(bed, client.netns)
            self._client.connect((server.ips[0], listener.getsockname()[1]))
            self._server, (self.source, _) = listener.accept()
        bed.cleanup.enter_context(self._server).settimeout(stretched(45))

    def exchange(self, text: bytes = b"payload ") -> None:
        """Send several full-sized segments in each direction."""
        data = text * 600
        for sender, receiver in ((self._client, self._server), (self._server, self._client)):
            sender.sendall(data)
            with receiver.makefile("rb") as stream:
                assert stream.read(len(data)) == data


async def run_on(lab: Lab, node: str, *command: str) -> str:
    return (await asyncio.to_thread(lab.run_on_node, node, command, stretched(30))).stdout


async def flows(lab: Lab, node: str, *match: str) -> str:
    return await run_on(
        lab, node, "ovs-ofctl", "-O", "OpenFlow15", "--no-stats", "dump-flows", "br-int", *match
    )


@asynccontextmanager
async def cut_off(lab: Lab, node: str, sources: str = "0.0.0.0/0") -> AsyncIterator[None]:
    """Drop what a node's uplink receives from ``sources``. The node stays Ready."""
    match = f"priority=60000,in_port=eth0,ip,nw_src={sources}"

    async def change(*command: str) -> None:
        await run_on(lab, node, "ovs-ofctl", "--strict", *command)
        await run_on(lab, node, "ovs-appctl", "revalidator/purge")

    await change("add-flow", "br-phy", f"{match},actions=drop")
    try:
        yield
    finally:
        await change("del-flows", "br-phy", match)


async def gateways(bed: Bed, cluster: int) -> list[Any]:
    """Return a cluster's Gateways, the elected one first."""
    items = (await bed.get(cluster, GATEWAYS.path(namespace=MEMBER_NAMESPACE)))["items"]
    return sorted(items, key=lambda each: _annotation(each, "elected") != "true")


def _annotation(document: Any, name: str) -> str:
    return str(document["metadata"].get("annotations", {}).get(f"multicluster.antrea.io/{name}", ""))


def report(gateway: Any) -> Any:
    return json.loads(_annotation(gateway, "gateway-report") or "{}")


async def wait_connected(bed: Bed, counts: Sequence[int] = (2, 2)) -> None:
    """Wait until the clusters have that many gateways, and each reports that it reaches all the others."""

    async def connected() -> bool:
        first, second = await gateways(bed, 1), await gateways(bed, 2)
        return [len(first), len(second)] == list(counts) and all(
            {peer["gatewayIP"]: peer["reachable"] for peer in report(gateway).get("peers", ())}
            == {each["gatewayIP"]: True for each in remote}
            and set(report(gateway)["liveGateways"]) == {each["metadata"]["name"] for each in local}
            for local, remote in ((first, second), (second, first))
            for gateway in local
        )

    await eventually(connected, "all gateways to reach each other", timeout=90)


async def use_one_gateway(bed: Bed) -> None:
    """Make node-2 a plain node in both clusters, until the test ends."""
    bed.cleanup.push_async_callback(wait_connected, bed)
    for cluster in (1, 2):
        bed.cleanup.push_async_callback(bed.clusterset.set_gateways, cluster, NODES)
        await bed.clusterset.set_gateways(cluster, NODES[:1])
    await wait_connected(bed, (1, 1))


async def import_as_upstream(bed: Bed) -> None:
    """Stop the member controllers, and leave ClusterInfoImports as upstream's controller writes them."""
    for cluster, other in ((1, 2), (2, 1)):
        lab = bed.lab(cluster)
        bed.cleanup.push_async_callback(asyncio.to_thread, lab.start_process, MEMBER)
        await asyncio.to_thread(lab.stop_process, MEMBER)
        await bed.clients[cluster].patch(
            CLUSTER_INFO_IMPORTS.path(f"cluster-{other}-clusterinfo", MEMBER_NAMESPACE),
            {"metadata": {"annotations": None}, "spec": {"podCIDRs": [f"10.{9 + other}.0.0/16"]}},
        )

    async def routed() -> bool:
        for cluster, services in ((1, "10.97.0.0/16"), (2, "10.96.0.0/16")):
            for node in bed.lab(cluster).directory.nodes():
                if not await flows(bed.lab(cluster), node, f"ip,nw_dst={services}"):
                    return False
        return True

    await eventually(routed, "routes to the other cluster's Services", timeout=90)

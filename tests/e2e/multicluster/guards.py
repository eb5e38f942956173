"""Packets for a member to which no tunnel leads never reach the default router."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path

from agent.features.multicluster.guard import TABLE
from apis.antrea.drops import DropReason
from lab.addressing import API_PORT, OUTSIDE
from lab.nodes import netns
from tests.e2e.multicluster import traffic
from tests.e2e.multicluster.testbed import Bed
from tests.e2e.multicluster.traffic import NODES, PORT
from tests.support.drops import dropping
from tests.support.waiting import eventually

ETH_P_IP = 0x0800


async def leaked(bed: Bed, senders: Sequence[str | Path | None], targets: Sequence[str]) -> set[str]:
    """Send from network namespaces of cluster 1, and return the targets for which its router gets packets."""
    router = netns.path_of(bed.lab(1).directory.control_netns)
    wire = traffic.open_socket(bed, router, socket.AF_PACKET, socket.SOCK_DGRAM)
    wire.bind(("underlay", ETH_P_IP))
    sockets = [traffic.udp_socket(bed, each) for each in senders]
    seen: set[tuple[str, bytes]] = set()

    def controls_arrived() -> bool:
        for number, sender in enumerate(sockets):
            for target in (*targets, OUTSIDE[4]):
                with suppress(PermissionError):  # dropped by nftables
                    sender.sendto(bytes([number]), (target, PORT))
        seen.update((socket.inet_ntoa(each[16:20]), each[28:]) for each in traffic.drain(wire))
        return all((OUTSIDE[4], bytes([number])) in seen for number in range(len(sockets)))

    await eventually(controls_arrived, "each sender's packet for the router itself", timeout=90)
    return {target for target, _ in seen if target in targets}


async def expect_host_guard(bed: Bed, node: str, present: bool = True) -> None:
    async def exists() -> bool:
        return TABLE in await traffic.run_on(bed.lab(1), node, "nft", "list", "tables")

    await eventually(exists, equals=present, timeout=90)


class TestGuards:
    async def test_without_either_gateway_nothing_takes_the_default_route(self, bed: Bed) -> None:
        lab, agent = bed.lab(1), "node-1/antrea-agent"
        client, selected, server = await asyncio.gather(
            bed.pod(1, "client"), bed.pod(1, "selected", "node-2"), bed.pod(2, "web")
        )
        egress_ip = min(each["internalIP"] for each in await traffic.gateways(bed, 1))  # of node-1
        spec = {"appliedTo": {"podSelector": {"matchLabels": selected.labels}}, "egressIP": egress_ip}
        kind = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "Egress"}
        await bed.apply(1, {**kind, "metadata": {"name": bed.namespace}, "spec": spec})

        async def uses_egress() -> bool:
            return f"{egress_ip}->tun_dst" in await traffic.flows(lab, "node-2", "table=EgressMark")

        await eventually(uses_egress, timeout=90)
        senders = [client.netns, selected.netns, lab.node_netns("node-1")]
        targets = [server.ips[0], "10.97.0.9"]

        async def is_explained(source: str, port: int = 80) -> bool:
            question = ("explain", source, f"{targets[0]}:{port}")
            _, text = await bed.run("antctl", "--context", "cluster-1", *question)
            return "no tunnel leads to cluster cluster-2" in " ".join(text.split())

        for cluster in (2, 1):
            await bed.use_gateways(cluster, [])
            for node in NODES:
                await expect_host_guard(bed, node)
            await eventually(lambda: leaked(bed, senders, targets), equals=set())
            for source in (f"{bed.namespace}/client", "node/node-1"):
                await eventually(partial(is_explained, source))
            if cluster == 1:
                assert not await is_explained("node/node-1", 6443)
                trace = ("traceflow", f"{bed.namespace}/client", f"{targets[1]}:80")
                _, text = await bed.run("antctl", "--context", "cluster-1", *trace)
                assert DropReason.UNREACHABLE_CLUSTER in text
            else:
                await bed.use_gateways(2, NODES)
                for node in NODES:
                    await expect_host_guard(bed, node, present=False)
                await bed.expect(client, server)

        # The agent restarts without its flows, its table and the Kubernetes API.
        chain = f"type filter hook output priority 0; tcp dport {API_PORT} reject with tcp reset;"
        await traffic.run_on(lab, "node-1", "nft", f"table ip fault {{ chain api {{ {chain} }}; }}")
        bed.cleanup.push_async_callback(traffic.run_on, lab, "node-1", "nft", "delete table ip fault")
        async with AsyncExitStack() as stopped:
            stopped.push_async_callback(asyncio.to_thread, lab.start_process, agent)
            await asyncio.to_thread(lab.stop_process, agent, 0)
            await traffic.run_on(lab, "node-1", "nft", f"delete table {TABLE}")
            await traffic.run_on(lab, "node-1", "ovs-ofctl", "-O", "OpenFlow15", "del-flows", "br-int")
        await expect_host_guard(bed, "node-1")
        assert await leaked(bed, [client.netns, lab.node_netns("node-1")], targets) == set()
        assert dropping(DropReason.UNREACHABLE_CLUSTER) in await traffic.flows(
            lab, "node-1", "ip,nw_dst=10.97.0.0/16"
        )

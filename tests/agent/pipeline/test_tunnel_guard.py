"""The bridge drops the tunnel packets of Pods on the paths that bypass the host's nftables rules."""

from __future__ import annotations

import asyncio
import select
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from agent.core.packets.fragments import Fragments
from agent.datapath.openflow.packetins import Category, PacketIns
from agent.datapath.ovs.ports import UPLINK_OFPORT
from agent.datapath.pipeline.client import FlowProgrammer, PodConnectivity
from agent.features.antreaipam.flows import BridgingFlows
from agent.host.veth import keep_kernel_out
from agent.net.model import PoolSubnet, TrafficMode
from tests.support.ovs import OpenVSwitch, run, unique
from tests.support.podnet import Host, PodNet, inside, udp_socket
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.parametrize("allowed", [False, True])]

GENEVE = 6081


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PodNet]:
    """Yield a bridge with one Pod, and a router at the uplink port."""
    with (
        OpenVSwitch(tmp_path_factory.mktemp("o"), unique("atg")) as ovs,
        PodNet(ovs, "atg", versions=(4, 6)) as net,
    ):
        pod, router = net.add_pod("pod", 3), net.add_pod("router", 4)
        ovs.vsctl("set", "interface", router.interface.name, f"ofport_request={UPLINK_OFPORT}")
        with inside(ovs.namespace.path):
            keep_kernel_out(pod.interface.name)
        neighbor = f"ip neigh add {router.ip(4)} lladdr {router.interface.mac} dev eth0"
        run("nsenter", f"--net={pod.namespace}", *neighbor.split())
        yield net


@asynccontextmanager
async def programmed(net: PodNet, run_dir: Path, allowed: bool, **settings: Any) -> AsyncIterator[None]:
    tunnel = {"tunnel_ofport": 32768, "tunnel_type": "geneve", "tunnel_packets_from_pods": allowed}
    node = replace(net.node, pod_cidrs=(), **tunnel, **settings)
    packet_ins, pod = PacketIns(), net.hosts["pod"].interface
    programmer = FlowProgrammer(
        net.management_socket, replace(node, meters=False), run_dir, packet_ins=packet_ins
    )
    packet_ins.on(Category.FRAGMENT, Fragments(programmer.send).handle)
    pods = PodConnectivity(programmer, programmer.node)
    if node.uplink_ofport:
        pods.bridged = BridgingFlows(programmer, node)
        pod = replace(pod, subnet=PoolSubnet(gateway=net.hosts["router"].ips[0], prefix_length=24, vlan=0))
    pods.install_static()
    pods.install_pod(pod)
    async with asyncio.TaskGroup() as tasks:
        handler = tasks.create_task(packet_ins.run())
        await programmer.start()
        try:
            await programmer.synchronize()
            net.ovs.appctl("revalidator/purge")
            yield
        finally:
            handler.cancel()
            await programmer.stop()


async def deliver(sender: socket.socket, *receivers: socket.socket, size: int = 1) -> None:
    """Send to all receivers in order, until the last one has a datagram."""

    def arrived() -> bool:
        for each in receivers:
            sender.sendto(bytes(size), each.getsockname())
        return bool(select.select(receivers[-1:], [], [], 0)[0])

    await eventually(arrived, f"a datagram for {receivers[-1].getsockname()}")


async def expect_tunnel_port(pod: Host, target: Host, allowed: bool, version: int = 4, size: int = 1) -> None:
    with (
        udp_socket(pod.namespace, pod.ip(version)) as sender,
        udp_socket(target.namespace, target.ip(version), GENEVE) as tunnel,
        udp_socket(target.namespace, target.ip(version), GENEVE + 1) as other,
    ):
        await deliver(sender, tunnel, tunnel if allowed else other, size=size)
        assert bool(select.select([tunnel], [], [], 0)[0]) == allowed


async def test_chained_pod_can_only_reply_to_its_nodes_tunnel_port(
    net: PodNet, tmp_path: Path, allowed: bool
) -> None:
    pod = net.hosts["pod"]
    async with programmed(net, tmp_path, allowed, traffic_mode=TrafficMode.POLICY_ONLY):
        for version in net.versions:
            await expect_tunnel_port(pod, net.gateway, allowed, version)
        with (
            udp_socket(net.gateway.namespace, net.gateway.ip(4), GENEVE) as client,
            udp_socket(pod.namespace, pod.ip(4)) as server,
        ):
            await deliver(client, server)
            await deliver(server, client)


async def test_pool_pod_sends_no_tunnel_packet_to_the_uplink_even_in_fragments(
    net: PodNet, tmp_path: Path, allowed: bool
) -> None:
    async with programmed(
        net, tmp_path, allowed, traffic_mode=TrafficMode.NO_ENCAP, uplink_ofport=UPLINK_OFPORT
    ):
        for size in (1, 2900):
            await expect_tunnel_port(net.hosts["pod"], net.hosts["router"], allowed, size=size)

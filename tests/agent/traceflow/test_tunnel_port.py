"""A trace reports the tunnel packets that the bridge drops. tests/e2e/test_traceflow.py covers the host."""

from __future__ import annotations

import asyncio
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.packetins import Category, PacketIns
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.client import FlowProgrammer, PodConnectivity
from agent.features.traceflow.flows import TraceflowFlows
from agent.features.traceflow.model import Trace
from agent.net.model import TrafficMode
from tests.agent.pipeline.test_tunnel_guard import GENEVE, net  # noqa: F401
from tests.agent.traceflow.test_observations import NODE, steps
from tests.support.podnet import PodNet, udp_socket
from tests.support.waiting import eventually

# ruff: noqa: F811
pytestmark = pytest.mark.lab

TAG = 7


async def test_a_chained_pods_tunnel_packet_to_its_node_is_reported(net: PodNet, tmp_path: Path) -> None:
    node = replace(net.node, pod_cidrs=(), meters=False, traffic_mode=TrafficMode.POLICY_ONLY)
    node = replace(node, name=NODE.name, tunnel_ofport=32768, tunnel_type="geneve")
    packet_ins, pod, events = PacketIns(), net.hosts["pod"], dict[int, PacketIn]()
    packet_ins.on(Category.TRACEFLOW, lambda event: events.update({event.table: event}))
    programmer = FlowProgrammer(net.management_socket, node, tmp_path, packet_ins=packet_ins)
    pods, table = PodConnectivity(programmer, node), programmer.layout.number(t.L2_FORWARDING_CALC)
    pods.install_static()
    pods.install_pod(pod.interface)
    TraceflowFlows(programmer, node).install("test", Trace(TAG, live=True, dropped_only=True))
    async with asyncio.TaskGroup() as tasks:
        handler = tasks.create_task(packet_ins.run())
        await programmer.start()
        try:
            await programmer.synchronize()
            with udp_socket(pod.namespace, pod.ip(4)) as sock:
                sock.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, TAG << 2)
                target = str(net.gateway.ip(4)), GENEVE
                await eventually(lambda: sock.sendto(b"?", target) and table in events, "a packet-in")
        finally:
            handler.cancel()
            await programmer.stop()
    assert "Forwarding TunnelGuard Dropped" in (steps(events[table], node) or ())

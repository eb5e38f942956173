"""Agents of two nodes and one Traceflow, without a switch: what they install, send and write."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from ipaddress import IPv4Network, ip_address
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from agent.core.interfaces import InterfaceStore
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.traceflow import running as running_trace
from agent.features.traceflow.controller import Traceflows
from agent.features.traceflow.flows import TraceflowFlows
from agent.features.traceflow.observations import Observer
from agent.net.model import NodeConfig, OFPort, PodInterface
from client.resources import TRACEFLOWS
from client.rest import RestClient
from tests.agent.packets.events import tcp
from tests.agent.pipeline.nodes import NODE1, NODE2, WEB0
from tests.agent.policies.support import pod_interface
from tests.agent.traceflow.test_observations import Policies
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]
TAG = 11
CLIENT = pod_interface("shop", "client", 4, "10.77.1.9")
WEB = pod_interface("shop", "web", 5, "10.77.2.9")
NAME = "t"


class Switch(FlowProgrammer):
    """Nobody is there; packets are counted."""

    def __init__(self, node: NodeConfig, directory: Path) -> None:
        super().__init__("/nowhere", node, directory)
        self.sent = 0
        self.last = b""

    def send(self, make: Callable[[int], bytes]) -> bool:
        self.last = make(1)
        self.sent += 1
        return True


class Agent:
    def __init__(self, kube: RestClient, node: NodeConfig, directory: Path, *attached: PodInterface) -> None:
        self.node, self.store = node, InterfaceStore(attached)
        self.switch = Switch(node, directory)
        flows = TraceflowFlows(self.switch, node)
        pod_ips = IPv4Network("10.77.0.0/16").__contains__
        observer = Observer(node, self.switch.layout, self.store, Policies(), pod_ips, None)
        self.traces = Traceflows(kube, node, self.switch, flows, self.store, observer, lambda: ())

    @property
    def watches(self) -> bool:
        """Whether packets with the tag would be shown."""
        return bool(self.switch.flows(f"traceflow/{TAG}"))

    def show(
        self, target: int, in_port: int, *fields: bytes, tag: int = TAG, table: t.Table = t.OUTPUT
    ) -> None:
        """The packet is on its way to the port ``target``; it leaves by it, unless a table is named."""
        frame = bytearray(tcp("10.77.1.9", 1000, "10.77.2.9", 80))
        frame[15] = tag << 2
        registers = m.reg(r.TARGET_PORT.field.number, target)
        number = self.switch.layout.tables.index(table)
        metadata = m.match(m.in_port(in_port), registers, *fields)
        self.traces.handle(PacketIn(0, bytes(frame), number, 0, 0, b"\0", metadata, b"", b""))


@asynccontextmanager
async def running(*agents: Agent) -> AsyncIterator[None]:
    runs = [run for agent in agents for run in (agent.traces.reflector.run, agent.traces.run)]
    tasks = [asyncio.create_task(run()) for run in runs]
    try:
        yield
        assert not [task for task in tasks if task.done()]
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def api(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ControlPlane]:
    started = ControlPlane(tmp_path_factory.mktemp("plane"))
    try:
        await started.start_api()
        await started.bootstrap()
        yield started
    finally:
        await started.end()


@pytest_asyncio.fixture(loop_scope="module")
async def plane(api: ControlPlane) -> AsyncIterator[ControlPlane]:
    yield api
    await api.kube.delete(TRACEFLOWS.path(NAME))


async def begin(plane: ControlPlane, destination: dict[str, str], **spec: Any) -> None:
    """As antrea-controller leaves it."""
    source = {"namespace": "shop", "pod": "client"}
    document = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "Traceflow", "metadata": {"name": NAME}}
    body = {"source": source, "destination": destination, **spec}
    await plane.kube.create(TRACEFLOWS.path(), {**document, "spec": body})
    await say(plane, phase="Running", dataplaneTag=TAG)


async def say(plane: ControlPlane, **status: Any) -> None:
    await plane.kube.patch(TRACEFLOWS.path(NAME, subresource="status"), {"status": status})


async def status(plane: ControlPlane) -> dict[str, Any]:
    return dict((await plane.json(TRACEFLOWS.path(NAME))).get("status") or {})


async def results(plane: ControlPlane, count: int) -> list[str]:
    async def told() -> list[dict[str, Any]]:
        found = (await status(plane)).get("results") or []
        return found if len(found) == count else []

    return [
        f"{one['node']} {one['role']}"
        for one in await eventually(told, f"{count} nodes have told", ignoring=API_ERRORS)
    ]


async def test_both_nodes_tell_in_the_order_of_the_way(plane: ControlPlane, tmp_path: Path) -> None:
    near, far = Agent(plane.kube, NODE1, tmp_path, CLIENT), Agent(plane.kube, NODE2, tmp_path, WEB)
    async with running(near, far):
        await begin(plane, {"ip": "10.77.2.9"})
        await eventually(lambda: near.switch.sent, "the packet is sent")
        await eventually(lambda: far.watches, "the other node looks for it")
        assert far.switch.sent == 0
        far.show(WEB.ofport, NODE2.tunnel_ofport)
        near.show(NODE1.tunnel_ofport, CLIENT.ofport)
        for _ in range(2):  # sent again, it is seen again
            far.show(WEB.ofport, NODE2.tunnel_ofport)
        assert await results(plane, 2) == ["up1 Sender", "up2 Receiver"]
    again = Agent(plane.kube, NODE2, tmp_path, WEB)
    async with running(again):
        await eventually(lambda: again.watches, "an agent that starts goes on")
        again.show(WEB.ofport, NODE2.tunnel_ofport)
        await say(plane, phase="Succeeded", dataplaneTag=None)
        await eventually(lambda: not again.watches, "the flows go")
    assert await results(plane, 2) == ["up1 Sender", "up2 Receiver"]


async def test_a_packet_that_is_sent_again_has_the_same_endpoint(
    plane: ControlPlane, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A Service might choose another one, of whom the sender's node has said nothing."""
    monkeypatch.setattr(running_trace, "AGAIN", (0.05,))
    agent = Agent(plane.kube, NODE1, tmp_path, CLIENT)
    service, endpoint = ip_address("10.96.0.7"), WEB.ips[0]
    async with running(agent):
        await begin(plane, {"ip": str(service)})
        await eventually(lambda: service.packed in agent.switch.last, "the packet is sent")
        agent.show(NODE1.tunnel_ofport, CLIENT.ofport, m.exact(f.CT_NW_DST, int(service)))
        await eventually(lambda: endpoint.packed in agent.switch.last, "it is sent to the endpoint")
        assert service.packed not in agent.switch.last


async def test_what_would_be_allowed_is_told_with_the_result(plane: ControlPlane, tmp_path: Path) -> None:
    """``Policies`` isolates the pod with the port of WEB0."""
    agent = Agent(plane.kube, NODE1, tmp_path, WEB0)
    async with running(agent):
        await begin(plane, {"ip": str(WEB0.ips[0])})
        await eventually(lambda: agent.watches, "it looks for the packet")
        agent.show(WEB0.ofport, NODE1.tunnel_ofport, table=t.INGRESS_RULE)
        assert await results(plane, 1) == ["up1 Receiver"]
        assert (await status(plane))["reason"] == f"{OFPort(WEB0.ofport)} {CLIENT.ips[0]} TCP 80"


async def test_a_pod_is_attached_while_its_trace_runs(plane: ControlPlane, tmp_path: Path) -> None:
    agent = Agent(plane.kube, NODE1, tmp_path, WEB0)
    async with running(agent):
        await begin(plane, {"ip": "192.0.2.7"})
        await eventually(lambda: agent.watches, "the packet of another node's pod could come by")
        agent.store.add(CLIENT)
        await eventually(lambda: agent.switch.sent, "the packet is sent")
        assert agent.watches
        agent.show(NODE1.gateway_ofport, CLIENT.ofport)
        assert await results(plane, 1) == ["up1 Sender"]


async def test_why_there_is_no_packet(plane: ControlPlane, tmp_path: Path) -> None:
    agent = Agent(plane.kube, NODE1, tmp_path, CLIENT)
    async with running(agent):
        await begin(plane, {"namespace": "shop", "pod": "nobody"})
        ended = await eventually(lambda: over(plane), "it has failed", ignoring=API_ERRORS)
        assert ended == {
            "phase": "Failed",
            "reason": 'Node: up1, error: failed to get the destination Pod: pods "nobody" not found',
        }
        await eventually(lambda: not agent.watches, "no flow is left")


async def over(plane: ControlPlane) -> dict[str, Any] | None:
    found = await status(plane)
    return found if found.get("phase") == "Failed" else None

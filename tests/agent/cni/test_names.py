"""A name of a host end may be two containers': nothing that is done for one takes the other's network."""

from __future__ import annotations

import json
import select
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
import pytest_asyncio

from agent.core.cni.attach import PodAttacher
from agent.core.cni.chained import ChainedAttacher
from agent.core.cni.errors import CNIError
from agent.core.cni.ipam import HostLocalIPAM
from agent.core.cni.naming import suffix
from agent.core.cni.readiness import NoPolicies
from agent.core.cni.requests import NetworkConfig, Request
from agent.core.cni.server import CNIServer
from agent.core.interfaces import InterfaceStore
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import Database, DatabaseError
from agent.datapath.pipeline.pod_connectivity import PodConnectivity
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.pods.feature import Pods
from agent.host.netlink import Netlink
from agent.net.model import TrafficMode
from runtime.tasks import Supervisor
from tests.agent.pipeline.nodes import NODE1
from tests.support.ovs import Namespace, OpenVSwitch, unique
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

ONE, OTHER = "container-3986", "container-4342"  # their hashes begin alike


class Node:
    """A real switch and a real kernel. Flows are made and not sent."""

    def __init__(self, ovs: OpenVSwitch, bridge: OVSBridge, netlink: Netlink, stack: ExitStack) -> None:
        self.ovs, self.bridge, self._netlink, self._stack = ovs, bridge, netlink, stack
        self.ipam = HostLocalIPAM(ovs.run_dir / "addresses", NODE1.pod_cidrs)
        self.attachers: list[PodAttacher] = []

    async def agent(self, mode: TrafficMode = TrafficMode.ENCAP) -> PodAttacher:
        config, directory = replace(NODE1, traffic_mode=mode), self.ovs.run_dir
        programmer = FlowProgrammer(self.bridge.management_socket, config, directory)
        self.interfaces = InterfaceStore()
        attacher = (ChainedAttacher if mode.chained else PodAttacher)(
            node=config,
            bridge=self.bridge,
            interfaces=self.interfaces,
            ipam=self.ipam,
            netlink=self._netlink,
            connectivity=PodConnectivity(programmer, config),
            programmer=programmer,
            readiness=NoPolicies(),
        )
        self.attachers.append(attacher)
        await attacher.restore(None)
        return attacher

    def request(self, container: str, pod: str) -> Request:
        path = self._stack.enter_context(Namespace(unique("names"))).path
        made = Request("ADD", container, path, "eth0", NetworkConfig(), b"", "1.0.0")
        return msgspec.structs.replace(made, namespace="default", pod=pod)

    def after_primary(self, container: str, address: str) -> Request:
        """Some plugins name the host end by the pod alone."""
        request = self.request(container, "web-0")
        pod, host = Namespace(Path(request.netns).name), self.ovs.namespace
        host.run("ip", "link", "add", "eni0", "type", "veth", "peer", "name", "eth0", "netns", pod.name)
        result = {"interfaces": [{"name": "eth0", "sandbox": pod.path}], "ips": [{"address": address}]}
        config = NetworkConfig(prev_result=msgspec.Raw(json.dumps(result).encode()))
        return msgspec.structs.replace(request, config=config)

    def has(self, name: str) -> tuple[bool, bool, bool]:
        """Interface, port and link."""
        links = self.ovs.namespace.run("ip", "link")
        return name in self.interfaces, self.bridge.port(name) is not None, name in links


@pytest.fixture
def ovs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenVSwitch]:
    with OpenVSwitch(tmp_path_factory.mktemp("n"), unique("names")) as made, inside(made.namespace.path):
        made.namespace.run("ip", "link", "add", "antrea-gw0", "up", "type", "bridge")
        yield made


@pytest_asyncio.fixture
async def node(ovs: OpenVSwitch) -> AsyncIterator[Node]:
    database, netlink = Database(ovs.run_dir, timeout=60), Netlink()
    await database.connect(patience=60)
    bridge = OVSBridge(database, datapath_type="netdev")
    await bridge.ensure(timeout=60)
    with ExitStack() as stack:
        node = Node(ovs, bridge, netlink, stack)
        yield node
        for attacher in node.attachers:
            await attacher.close()
    netlink.close()
    await database.close()


async def test_del_leaves_a_pod_alone_whose_name_ends_alike(node: Node) -> None:
    assert suffix(ONE) == suffix(OTHER)
    agent, job = await node.agent(), node.request(OTHER, "job")
    stays = (await agent.attach(node.request(ONE, "web"))).host_name
    goes = (await agent.attach(job)).host_name
    await agent.detach(job)
    assert (node.has(stays), node.has(goes)) == ((True,) * 3, (False,) * 3)


@pytest.mark.parametrize("mode", [TrafficMode.ENCAP, TrafficMode.POLICY_ONLY])
async def test_del_takes_the_link_down_before_the_pod_loses_its_rules(node: Node, mode: TrafficMode) -> None:
    agent = await node.agent(mode)
    request = node.after_primary(ONE, "10.9.0.2/24") if mode.chained else node.request(ONE, "web")
    name = (await agent.attach(request)).host_name
    is_up = []
    node.interfaces.subscribe(
        lambda _: is_up.append(name in node.ovs.namespace.run("ip", "link", "show", "up"))
    )
    await agent.detach(request)
    assert is_up == [False]


async def test_add_returns_after_the_first_gratuitous_arp(node: Node) -> None:
    agent = await node.agent()
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0806)) as listener:
        attachment = await agent.attach(node.request(ONE, "web"))
        assert select.select([listener], [], [], 30)[0]  # blocks the event loop, so no later turn is sent
        assert attachment.addresses[0].ip.packed in listener.recv(100)


async def test_add_is_refused_a_name_that_another_pod_has(node: Node) -> None:
    agent = await node.agent()
    name = (await agent.attach(node.request(ONE, "frontend-a"))).host_name
    with pytest.raises(CNIError, match=ONE):
        await agent.attach(node.request(OTHER, "frontend-b"))
    assert node.has(name) == (True,) * 3
    assert [owner.container_id for owner in node.ipam.reservations.values()] == [ONE]


@pytest.mark.parametrize("mode", [TrafficMode.ENCAP, TrafficMode.POLICY_ONLY])
async def test_a_stale_port_that_a_pod_has_got_again_is_not_discarded(node: Node, mode: TrafficMode) -> None:
    def request(container: str, address: str) -> Request:
        return node.after_primary(container, address) if mode.chained else node.request(ONE, "web")

    name = (await (await node.agent(mode)).attach(request("before", "10.9.0.2/24"))).host_name
    node.ovs.namespace.run("ip", "link", "del", name)
    node.ovs.vsctl("set", "open_vswitch", ".", "external_ids:seen=1")  # waits for vswitchd
    agent = await node.agent(mode)
    stale = list(agent.stale.values())
    after = request("after", "10.9.0.3/24")
    node.ovs.vsctl("set", "open_vswitch", ".", "external_ids:seen=2")
    await node.bridge.set_round_number(1)  # and the copy of the database has what vswitchd wrote
    await agent.attach(after)
    await agent.discard(*stale)
    assert node.has(name) == (True,) * 3


async def test_a_new_pod_does_not_get_the_number_of_a_removed_port(node: Node) -> None:
    agent = await node.agent()
    name = (await agent.attach(node.request(ONE, "web"))).host_name
    node.ovs.vsctl("del-port", name)
    node.ovs.kill_vswitchd()
    node.ovs.start_vswitchd()
    request = node.request("other", "db")
    with pytest.raises(CNIError, match="The port number 1 belongs to another Pod"):
        await agent.attach(request)
    await agent.attach(request)
    assert len({each.ofport for each in node.interfaces}) == 2


async def test_failed_removal_of_a_stale_port_is_retried(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    name = (await (await node.agent()).attach(node.request(ONE, "web"))).host_name
    node.ovs.namespace.run("ip", "link", "del", name)
    pods, supervisor = Pods.__new__(Pods), Supervisor()
    pods.agent = SimpleNamespace(supervisor=supervisor)  # type: ignore[assignment]
    pods._server = CNIServer(node.ovs.run_dir / "cni.sock", await node.agent(), node.interfaces)

    async def away(*_: Any) -> None:
        raise DatabaseError("ovsdb-server did not answer")

    with monkeypatch.context() as patch:
        patch.setattr(node.bridge, "delete_port", away)
        await pods.after_prune()
    await eventually(lambda: not node.ipam.reservations)
    assert node.has(name) == (False,) * 3
    await supervisor.close()

"""Pods of one node, somebody beyond its gateway, and the parts of an agent that packets go through."""

from __future__ import annotations

import ipaddress
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import pytest_asyncio

from agent.core.interfaces import InterfaceStore
from agent.core.packets.auditfile import AuditFile, Rotation
from agent.core.packets.handling import PacketHandling
from agent.core.policies.controller import PolicyController
from agent.datapath.openflow.packetins import PacketIns
from agent.datapath.pipeline.namespace_meters import NamespaceMeters
from agent.host.veth import keep_kernel_out
from agent.net.model import RemoteNode
from lab.probing import Prober
from runtime.tasks import Supervisor
from tests.agent.pipeline.enforcing import Agent, three_pods
from tests.support.ovs import Namespace, unique
from tests.support.podnet import REMOTE_CIDRS, Host, PodNet, inside
from tests.support.waiting import eventually

OTHERS = (3, 4)  # more addresses of the host outside


@pytest.fixture(scope="module")
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[PodNet]:
    with three_pods(tmp_path_factory.mktemp("o")) as net:
        yield net


@pytest.fixture(scope="module")
def remote(net: PodNet) -> Host:
    """A pod of another node."""
    return net.add_remote("remote", 5)


@pytest.fixture(scope="module")
def outside(net: PodNet) -> Iterator[Host]:
    """A host that the node routes to: pods reach it through the gateway, and it them."""
    with Namespace(unique("apkt-out")) as namespace:
        node = net.ovs.namespace
        node.run("ip", "link", "add", "out0", "type", "veth", "peer", "name", "eth0", "netns", namespace.name)
        node.run("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
        with inside(node.path):  # as the CNI server does it: the node must not forward past Open vSwitch
            for host in net.hosts.values():
                if host.interface is not None:
                    keep_kernel_out(host.interface.name)
        for where, device, last in ((node, "out0", 1), (namespace, "eth0", 2)):
            where.run("ip", "addr", "add", f"198.51.100.{last}/24", "dev", device)
            where.run("ip", "addr", "add", f"2001:db8:51::{last}/64", "dev", device, "nodad")
            where.run("ip", "link", "set", device, "up")
        for number in OTHERS:
            namespace.run("ip", "addr", "add", f"198.51.100.{number}/24", "dev", "eth0")
            where.run("ethtool", "-K", device, "tx", "off")
        hosts = [*(Namespace(Path(host.namespace).name) for host in net.hosts.values()), namespace]
        for host in hosts:
            ours = host is namespace
            host.run("ip", "route", "add", "default", "via", "198.51.100.1" if ours else "10.77.1.1")
            host.run("ip", "route", "add", "default", "via", "2001:db8:51::1" if ours else "fd00:77:1::1")
        addresses = tuple(map(ipaddress.ip_address, ("198.51.100.2", "2001:db8:51::2")))
        net.respond("outside", namespace)
        yield Host("outside", namespace.path, addresses)


class HandlingAgent(Agent):
    """An agent that also takes the packets which its flows send up."""

    def __init__(self, net: PodNet, run_dir: Path) -> None:
        self.packet_ins = PacketIns()
        super().__init__(net, run_dir, packet_ins=self.packet_ins)
        self.pods.install_node(
            RemoteNode(
                "node2", (ipaddress.ip_address("192.0.2.2"),), tuple(map(ipaddress.ip_network, REMOTE_CIDRS))
            )
        )
        self.interfaces = InterfaceStore(host.interface for host in net.hosts.values() if host.interface)
        self.policies.use_meters(NamespaceMeters(self.programmer, 5000, 40, self.interfaces.namespace_at))
        self.log = run_dir / "np.log"

        async def no_controller() -> None:
            raise OSError("there is no controller")

        self.controller = PolicyController(
            node=net.node.name,
            directory=run_dir / "policies",
            connect=no_controller,  # type: ignore[arg-type]
            flows=self.policies,
            commit=self.programmer.commit,
            interfaces=self.interfaces,
            families=frozenset((4, 6)),
            refused=self.policies.failures,
        )
        self.packets = PacketHandling(
            self.packet_ins,
            self.programmer,
            self.interfaces,
            self.policies.rule_info,
            self.controller,
            AuditFile(self.log, Rotation()),
            None,
        )

    async def lines(self, count: int) -> list[str]:
        """The log without its times, once it has so many lines."""
        await eventually(lambda: self.log.exists() and self.log.read_text().count("\n") >= count)
        return [line.split(" ", 2)[2] for line in self.log.read_text().splitlines()]


@pytest_asyncio.fixture
async def agent(
    net: PodNet, remote: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[HandlingAgent]:
    # The tests send each DNS query once, so a slow commit must not drop the response.
    monkeypatch.setattr("agent.core.packets.dns_interceptor.PATIENCE", 120)
    agent = HandlingAgent(net, tmp_path)
    supervisor = Supervisor()
    await agent.programmer.start()
    await agent.programmer.synchronize()
    await agent.settled()
    agent.packets.start(supervisor)
    agent.controller.start_reconciling(supervisor)
    yield agent
    await supervisor.close()
    await agent.stop()


@pytest.fixture
def prober() -> Iterator[Prober]:
    with Prober() as prober:
        yield prober

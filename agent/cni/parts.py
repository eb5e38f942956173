"""What attaching and detaching work with: the node, its switch, its addresses, its flows."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Protocol

import msgspec

from agent.cni.ipam import HostLocalIPAM
from agent.cni.requests import Request
from agent.cni.results import Address, IPAddress
from agent.interfaces import InterfaceStore
from agent.model import NodeConfig, PodInterface
from agent.nodes.gateway import with_prefix
from agent.nodes.netlink import Netlink
from agent.nodes.routes import reconcile_routes
from agent.ovs.bridge import OVSBridge


class PodFlows(Protocol):
    """``agent.pipeline.PodConnectivity`` is one. Changes of desired state, sent by the next commit."""

    def install_pod(self, interface: PodInterface) -> None: ...

    def uninstall_pod(self, name: str) -> None: ...


class Committer(Protocol):
    """``agent.pipeline.FlowProgrammer`` is one."""

    async def commit(self) -> Any:
        """Everything wanted is in OVS when this returns. Raises where it is not."""


class Parts(msgspec.Struct, frozen=True):
    """Shared by the steps; each has its own file."""

    node: NodeConfig
    bridge: OVSBridge
    interfaces: InterfaceStore
    ipam: HostLocalIPAM
    netlink: Netlink
    connectivity: PodFlows
    programmer: Committer

    def existing(self, request: Request) -> PodInterface | None:
        """The interface that an earlier ADD made for the request's container and interface name."""
        attached = self.interfaces.by_container(request.container_id)
        return next((interface for interface in attached if interface.ifname == request.ifname), None)

    def with_prefix(self, ips: Collection[IPAddress]) -> tuple[Address, ...]:
        return with_prefix(ips, self.node.pod_cidrs)

    def gateways(self, addresses: Collection[Address]) -> tuple[IPAddress, ...]:
        by_family = {ip.version: ip for ip in self.node.gateway_ips}
        return tuple(by_family[address.version] for address in addresses)

    async def route_pods(self) -> None:
        """Lead the node to the pods that it has now, if another CNI plugin has given them their addresses:
        else one route to the pod CIDR does. Raises OSError, LookupError and TimeoutError."""
        if self.node.traffic_mode.chained:
            pods = self.interfaces.addresses()
            await self.netlink.run(lambda ipr: reconcile_routes(ipr, self.node, (), pods))


def listed(values: Collection[object]) -> str:
    return ", ".join(sorted(map(str, values))) or "none"

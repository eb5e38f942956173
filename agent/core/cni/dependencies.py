"""The components that the CNI commands use."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import ip_interface
from typing import Any, Protocol

import msgspec

from agent.core.cni.ipam import HostLocalIPAM
from agent.core.cni.requests import Request
from agent.core.interfaces import InterfaceStore
from agent.datapath.ovs.bridge import OVSBridge
from agent.host.gateway import with_prefix
from agent.host.netlink import Netlink
from agent.host.routes import reconcile_routes
from agent.net.model import IPAddress, IPInterface, NodeConfig, PodInterface, PoolSubnet


class PodFlows(Protocol):
    """Adds and removes a Pod's flows, effective at the next commit. Implemented by ``PodConnectivity``."""

    def install_pod(self, interface: PodInterface) -> None: ...

    def uninstall_pod(self, name: str) -> None: ...


class Committer(Protocol):
    """Sends pending flow changes to OVS. Implemented by ``FlowProgrammer``."""

    async def commit(self) -> Any:
        """Install all desired flows in OVS. Raises on failure."""


class PoolIPAM(Protocol):
    """Allocates primary addresses from IPPools in bridging mode. The methods raise CNIError."""

    async def allocate(self, request: Request) -> tuple[IPAddress, PoolSubnet] | None:
        """Return the Pod's address, or None if the Pod uses the Node's Pod CIDRs."""

    async def release(self, container_id: str) -> None: ...


class AddressConnections(Protocol):
    """Corrects the conntrack entries of a Pod's addresses. The methods raise OSError."""

    async def flush(self, ips: Collection[IPAddress]) -> None:
        """Delete the entries of a new Pod's addresses."""

    async def end(self, ips: Collection[IPAddress]) -> None:
        """Reset the TCP connections that a detached Pod has left open."""


class CNIDependencies(msgspec.Struct, frozen=True):
    node: NodeConfig
    bridge: OVSBridge
    interfaces: InterfaceStore
    ipam: HostLocalIPAM
    netlink: Netlink
    connectivity: PodFlows
    programmer: Committer
    pools: PoolIPAM | None = None
    connections: AddressConnections | None = None

    def existing(self, request: Request) -> PodInterface | None:
        """The interface that an earlier ADD made for the request's container and interface name."""
        attached = self.interfaces.by_container(request.container_id)
        return next((interface for interface in attached if interface.ifname == request.ifname), None)

    def with_prefix(self, ips: Collection[IPAddress]) -> tuple[IPInterface, ...]:
        return with_prefix(ips, self.node.pod_cidrs)

    def gateways(self, addresses: Collection[IPInterface]) -> tuple[IPAddress, ...]:
        return _gateways(self.node, addresses)

    def addressing(
        self, ips: Collection[IPAddress], subnet: PoolSubnet | None
    ) -> tuple[tuple[IPInterface, ...], tuple[IPAddress, ...]]:
        return addressing(self.node, ips, subnet)

    async def route_pods(self) -> None:
        """In chained mode, reconcile the host routes to local Pods; otherwise the Pod CIDR route covers them.
        Raises OSError, LookupError and TimeoutError.
        """
        if self.node.traffic_mode.chained:
            pods = self.interfaces.addresses()
            await self.netlink.run(lambda ipr: reconcile_routes(ipr, self.node, (), pods))


def addressing(
    node: NodeConfig, ips: Collection[IPAddress], subnet: PoolSubnet | None
) -> tuple[tuple[IPInterface, ...], tuple[IPAddress, ...]]:
    """Return a Pod's addresses with their prefix lengths, and its gateways."""
    if subnet is not None:
        return tuple(ip_interface((ip, subnet.prefix_length)) for ip in ips), (subnet.gateway,)
    addresses = with_prefix(ips, node.pod_cidrs)
    return addresses, _gateways(node, addresses)


def _gateways(node: NodeConfig, addresses: Collection[IPInterface]) -> tuple[IPAddress, ...]:
    by_family = {ip.version: ip for ip in node.gateway_ips}
    return tuple(by_family[address.version] for address in addresses)


def listed(values: Collection[object]) -> str:
    return ", ".join(sorted(map(str, values))) or "none"

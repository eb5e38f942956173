"""Classify an IP as a Pod, gateway, Node or external address, and look up Services by address."""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Iterable, Iterator

from agent.config.flowexport import PROTOCOLS
from agent.core.nodes.objects import NodeFacts
from agent.core.services.objects import Service
from agent.net.model import IPNetwork, NodeConfig
from agent.net.wellknown import VIRTUAL_NODE_IP
from runtime.pace import paced

_Ranges = dict[tuple[int, int], set[int]]  # prefixes, by length of addresses and host bits
_Frontend = tuple[int, bytes, int]  # protocol, address (none for a NodePort), port


class AddressKind(enum.Enum):
    POD = enum.auto()
    GATEWAY = enum.auto()
    NODE = enum.auto()
    OUTSIDE = enum.auto()


class AddressClassifier:
    def __init__(self, node: NodeConfig, pod_cidrs: Iterable[IPNetwork] = ()) -> None:
        """Create the classifier. ``pod_cidrs`` are the cluster-wide Pod CIDRs, if configured."""
        self._node = node
        self._configured = (*pod_cidrs, *node.pod_cidrs)
        # With a chained CNI plugin, the cluster's Pod ranges are unknown.
        self._elsewhere = (
            AddressKind.POD if node.traffic_mode.chained and not self._configured else AddressKind.OUTSIDE
        )
        self.is_pool_ip: Callable[[bytes], bool] | None = None  # set in bridging mode
        self._services: dict[_Frontend, str] = {}
        self._hosts: dict[bytes, AddressKind] = {}
        self._ranges: _Ranges = {}
        self._addresses: list[object] | None = None  # of the nodes that these two are made of

    async def set_nodes(self, nodes: Collection[NodeFacts]) -> None:
        addresses: list[object] = [node.addresses for node in nodes]
        if addresses == self._addresses:
            return
        hosts = {ip.packed: AddressKind.NODE for ip in VIRTUAL_NODE_IP.values()}
        cidrs = list(self._configured)
        async for node in paced(nodes):
            hosts |= {
                ip.packed: AddressKind.NODE
                for ip in (*node.node_ips, *node.transport_ips, *node.external_ips)
            }
            if not self._node.traffic_mode.chained:
                cidrs += node.pod_cidrs
                hosts |= {(cidr.network_address + 1).packed: AddressKind.GATEWAY for cidr in node.pod_cidrs}
        hosts |= {ip.packed: AddressKind.GATEWAY for ip in self._node.gateway_ips}
        ranges: _Ranges = {}
        async for cidr in paced(cidrs):
            bits = cidr.max_prefixlen - cidr.prefixlen
            ranges.setdefault((cidr.max_prefixlen // 8, bits), set()).add(int(cidr.network_address) >> bits)
        self._hosts, self._ranges, self._addresses = hosts, ranges, addresses

    def of(self, address: bytes) -> AddressKind:
        if address in self._hosts:
            return self._hosts[address]
        for (length, bits), prefixes in self._ranges.items():
            if len(address) == length and int.from_bytes(address) >> bits in prefixes:
                return AddressKind.POD
        return AddressKind.POD if self.is_pool_ip and self.is_pool_ip(address) else self._elsewhere

    def follow_service(self, key: str, before: Service | None, now: Service | None) -> None:
        for frontend, name in _frontends(before):
            if self._services.get(frontend) == name:
                del self._services[frontend]
        self._services.update(_frontends(now))

    def service(self, protocol: int, address: bytes, port: int) -> str:
        """Return ``namespace/name:port`` of the Service at this address, or an empty string."""
        found = self._services.get((protocol, address, port), "")
        if not found and address in self._hosts:
            return self._services.get((protocol, b"", port), "")
        return found


def _frontends(service: Service | None) -> Iterator[tuple[_Frontend, str]]:
    if service is None:
        return
    for port in service.ports:
        protocol = PROTOCOLS.get(port.protocol.lower(), 0)
        name = f"{service.namespace}/{service.name}:{port.name}".removesuffix(":")
        for ip in (*service.cluster_ips, *service.external_ips, *service.ingress_ips):
            yield (protocol, ip.packed, port.port), name
        if port.node_port:
            yield (protocol, b"", port.node_port), name

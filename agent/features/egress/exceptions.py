"""Destinations that bypass Egress SNAT: exceptCIDRs, metadata services, Node and host IPs, and ClusterIPs.

ClusterIPs are translated on the Pod's own Node, by AntreaProxy before the Egress tables or by kube-proxy
after them, so such packets must not be tunneled to another Node.

In bridging and chained mode, packets for other Nodes' Pods are routed like those that leave the cluster, so
the Pod ranges are exceptions too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_network
from typing import Protocol

from agent.core.providers import PoolNetworks
from agent.core.services.clusterips import ClusterIPs
from agent.features.egress.pools import Nodes
from agent.host.localaddresses import LocalAddresses
from agent.net.model import IPAddress, IPNetwork

_Given = tuple[list[IPNetwork], list[IPAddress]]


class WatchedTable(Protocol):
    """A watch cache that reports its sync state and changes. Implemented by ``Table`` and ``Part``."""

    @property
    def synced(self) -> bool: ...

    def on_change(self, listener: Callable[[], None]) -> None: ...


class ExceptCIDRs:
    """Computes and caches the CIDRs that bypass Egress."""

    def __init__(
        self,
        configured: Iterable[IPNetwork],
        nodes: Nodes,
        services: WatchedTable,
        cluster_ips: ClusterIPs,
        local: LocalAddresses | None = None,
        *,
        pod_cidrs: bool = False,
        ip_pools: PoolNetworks | None = None,
    ) -> None:
        """Set the sources of the CIDRs. ``services.synced`` indicates that ``cluster_ips`` is complete.

        With ``pod_cidrs``, the Pod CIDRs of all Nodes are included.
        """
        self.configured = frozenset(configured)
        self._pod_cidrs, self._ip_pools = pod_cidrs, ip_pools
        self._nodes = nodes
        self._services = services
        self._cluster_ips = cluster_ips
        self._local = local
        self._networks: frozenset[IPNetwork] = frozenset()
        self._given: _Given = ([], [])  # inputs of ``_networks``
        self._wanted: _Given | None = None  # current inputs; None after a change
        self._listeners: list[Callable[[], None]] = []
        for source in (nodes, services, cluster_ips, local, ip_pools):
            if source is not None:
                source.on_change(self._changed)

    def on_change(self, listener: Callable[[], None]) -> None:
        """Register a listener for possible changes of ``networks``. It must not block or raise."""
        self._listeners.append(listener)

    def _changed(self) -> None:
        self._wanted = None
        for listener in self._listeners:
            listener()

    @property
    def known(self) -> bool:
        has_pools = self._ip_pools is None or self._ip_pools.synced
        return self._services.synced and self._nodes.known is not None and has_pools

    async def networks(self) -> frozenset[IPNetwork]:
        """Return the CIDRs, recomputing them only if their inputs changed. Not for concurrent use."""
        if self._wanted is None:
            nodes = (self._nodes.known or {}).values()
            hosts = [ip for node in nodes for ip in (*node.node_ips, *node.transport_ips)]
            hosts += self._local.assigned if self._local else ()
            cidrs = [*self.configured, *self._cluster_ips.networks]
            cidrs += (cidr for node in (nodes if self._pod_cidrs else ()) for cidr in node.pod_cidrs)
            cidrs += self._ip_pools.networks if self._ip_pools is not None else ()
            self._wanted = cidrs, hosts
        if (wanted := self._wanted) != self._given:
            self._networks = await asyncio.to_thread(_collapsed, *wanted)
        self._given = wanted
        return self._networks


def _collapsed(cidrs: Iterable[IPNetwork], hosts: Iterable[IPAddress]) -> frozenset[IPNetwork]:
    """Merge adjacent networks and hosts, so that a thousand Nodes need few flows."""
    networks = {*cidrs, *map(ip_network, set(hosts))}
    ipv4 = collapse_addresses([one for one in networks if isinstance(one, IPv4Network)])
    ipv6 = collapse_addresses([one for one in networks if isinstance(one, IPv6Network)])
    return frozenset((*ipv4, *ipv6))

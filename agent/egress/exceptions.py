"""Where the packets of selected pods go with their node's address all the same: what belongs to the cluster.

    exceptCIDRs, every node's addresses, the ClusterIPs of Services

ClusterIPs are translated on the pod's own node, by AntreaProxy before Egress has its turn or, where a
Service is left to it, by kube-proxy behind it. So no packet to one may be taken to another node.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from ipaddress import IPv4Network, IPv6Network, collapse_addresses, ip_network
from typing import Protocol

from agent.egress.pools import Nodes
from agent.model import IPAddress, IPNetwork
from agent.services.clusterips import ClusterIPs

_Given = tuple[list[IPNetwork], list[IPAddress]]


class Followed(Protocol):
    """A ``Table`` or a ``Part`` of one."""

    @property
    def synced(self) -> bool: ...

    def on_change(self, listener: Callable[[], None]) -> None: ...


class Exceptions:
    """Keeps them from one time to the next."""

    def __init__(
        self, configured: Iterable[IPNetwork], nodes: Nodes, services: Followed, cluster_ips: ClusterIPs
    ) -> None:
        """``services`` tells when ``cluster_ips`` has seen them all."""
        self._configured = frozenset(configured)
        self._nodes = nodes
        self._services = services
        self._cluster_ips = cluster_ips
        self._networks: frozenset[IPNetwork] = frozenset()
        self._given: _Given = ([], [])  # of which they are made
        self._wanted: _Given | None = None  # and are to be made; None: that has to be looked up
        self._listeners: list[Callable[[], None]] = []
        for source in (nodes, services, cluster_ips):
            source.on_change(self._changed)

    def on_change(self, listener: Callable[[], None]) -> None:
        """Call it whenever ``networks`` may have changed. It must be quick and must not raise."""
        self._listeners.append(listener)

    def _changed(self) -> None:
        self._wanted = None
        for listener in self._listeners:
            listener()

    @property
    def known(self) -> bool:
        return self._services.synced and self._nodes.known is not None

    async def networks(self) -> frozenset[IPNetwork]:
        """For one caller at a time. Most changes of nodes leave them as they are."""
        if self._wanted is None:
            nodes = (self._nodes.known or {}).values()
            hosts = [ip for node in nodes for ip in (*node.node_ips, *node.transport_ips)]
            self._wanted = [*self._configured, *self._cluster_ips.networks], hosts
        if (wanted := self._wanted) != self._given:
            self._networks = await asyncio.to_thread(_collapsed, *wanted)
        self._given = wanted
        return self._networks


def _collapsed(cidrs: Iterable[IPNetwork], hosts: Iterable[IPAddress]) -> frozenset[IPNetwork]:
    """Neighbours are put together: a thousand nodes need few flows."""
    networks = {*cidrs, *map(ip_network, set(hosts))}
    ipv4 = collapse_addresses([one for one in networks if isinstance(one, IPv4Network)])
    ipv6 = collapse_addresses([one for one in networks if isinstance(one, IPv6Network)])
    return frozenset((*ipv4, *ipv6))

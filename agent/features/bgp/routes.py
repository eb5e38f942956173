"""Compute the routes that this Node advertises."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from ipaddress import IPv6Address
from typing import NamedTuple

from agent.core.services.objects import Service
from agent.core.services.slices import Slice
from agent.core.services.watches import ServiceWatches
from agent.net.model import IPAddress
from runtime.pace import paced

CLUSTER_IP, EGRESS_IP, POD_CIDR = "ServiceClusterIP", "EgressIP", "NodeIPAMPodCIDR"


class Route(NamedTuple):
    """An advertised prefix. Routes sort in the order of the local API."""

    version: int
    type: str
    packed: bytes  # the network address
    prefix: str
    owner: str = ""  # the Service or Egress


def host_route(ip: IPAddress, route_type: str, owner: str) -> Route:
    return Route(ip.version, route_type, ip.packed, f"{ip}/{ip.max_prefixlen}", owner)


def is_routable(ip: IPAddress) -> bool:
    """Return whether this is a plain unicast address. An IPv6 zone could contain any text."""
    if isinstance(ip, IPv6Address) and (ip.scope_id or ip.ipv4_mapped):
        return False
    return not (ip.is_unspecified or ip.is_loopback or ip.is_link_local or ip.is_multicast)


def service_routes(
    service: Service, slices: Collection[Slice], ip_types: Collection[str], node: str
) -> Iterator[Route]:
    """Yield a route for each address that has a ready endpoint, on this Node if its policy is Local."""
    ingress_ips = service.ingress_ips if service.type == "LoadBalancer" else ()
    for ip_type, ips, local in (
        ("ClusterIP", service.cluster_ips, service.internal_local),
        ("ExternalIP", service.external_ips, service.external_local),
        ("LoadBalancerIP", ingress_ips, service.external_local),
    ):
        if not ips or ip_type not in ip_types:
            continue
        families = {
            part.version
            for part in slices
            if any(each.ready and (not local or each.node == node) for each in part.endpoints)
        }
        for ip in ips:
            if ip.version in families and is_routable(ip):
                yield host_route(ip, f"Service{ip_type}", f"{service.namespace}/{service.name}")


class ServiceRoutes:
    """Caches each Service's routes, so that an endpoint change recomputes only its own Service."""

    def __init__(self, watches: ServiceWatches, node: str, on_change: Callable[[], None]) -> None:
        self.by_service: dict[str, tuple[Route, ...]] = {}
        self._services, self._endpoints = watches.services, watches.endpoints
        self._node = node
        self._ip_types: frozenset[str] = frozenset()
        self._dirty: set[str] = set()
        self._services.on_object(lambda key, old, new: self._invalidate(key))
        self._endpoints.on_service(self._invalidate)
        self._services.on_change(on_change)
        self._endpoints.on_change(on_change)

    @property
    def synced(self) -> bool:
        return self._services.synced and self._endpoints.synced

    def _invalidate(self, key: str) -> None:
        if self._ip_types:
            self._dirty.add(key)

    async def update(self, ip_types: frozenset[str]) -> bool:
        """Bring the cache up to date for these address types. Return whether it changed."""
        dirty, self._dirty = self._dirty, set()
        if ip_types != self._ip_types:
            self._ip_types = ip_types
            dirty.update(self._services.objects, self.by_service)
        changed = False
        async for key in paced(dirty):
            service, slices = self._services.objects.get(key), self._endpoints.of(key)
            routes = tuple(service_routes(service, slices, ip_types, self._node)) if service else ()
            changed |= routes != self.by_service.pop(key, ())
            if routes:
                self.by_service[key] = routes
        return changed

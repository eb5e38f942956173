"""Compute the routes that this Node advertises."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from ipaddress import IPv6Address
from typing import NamedTuple

from agent.core.services.objects import Service
from agent.core.services.slices import Slice, endpoints_of
from agent.core.services.watches import ServiceWatches
from agent.features.bgp.draining import Role, Roles
from agent.net.model import IPAddress
from runtime.pace import paced

CLUSTER_IP, EGRESS_IP, POD_CIDR = "ServiceClusterIP", "EgressIP", "NodeIPAMPodCIDR"
_DEFAULT_ROLE = Role()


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
    service: Service,
    slices: Collection[Slice],
    ip_types: Collection[str],
    node: str,
    roles: Roles | None = None,
) -> Iterator[Route]:
    """Yield a route for each address of the Service that this Node advertises."""
    for ip_type, ip, local, role in _addresses(service, ip_types, roles or {}):
        if role.advertises(node, endpoints_of(slices, ip.version), local):
            yield host_route(ip, f"Service{ip_type}", f"{service.namespace}/{service.name}")


def _addresses(
    service: Service, ip_types: Collection[str], roles: Roles
) -> Iterator[tuple[str, IPAddress, bool, Role]]:
    """Yield each address of these types: its type, its IP, whether its policy is Local, and the role."""
    ingress_ips = service.ingress_ips if service.type == "LoadBalancer" else ()
    for ip_type, ips, local in (
        ("ClusterIP", service.cluster_ips, service.internal_local),
        ("ExternalIP", service.external_ips, service.external_local),
        ("LoadBalancerIP", ingress_ips, service.external_local),
    ):
        if ip_type in ip_types:
            for ip in filter(is_routable, ips):
                yield ip_type, ip, local, roles.get((ip_type, ip.version), _DEFAULT_ROLE)


def _withdrawn(roles: Roles) -> set[tuple[str, int]]:
    return {key for key, role in roles.items() if role.withdrawn}


class ServiceRoutes:
    """Caches each Service's routes, so that an endpoint change recomputes only its own Service."""

    def __init__(self, watches: ServiceWatches, node: str, on_change: Callable[[], None]) -> None:
        self.by_service: dict[str, tuple[Route, ...]] = {}
        self.stranded: set[str] = set()  # Services that have no route because of this Node's label
        self._roles: Roles = {}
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

    async def update(self, ip_types: frozenset[str], roles: Roles | None = None) -> bool:
        """Bring the cache up to date for these address types. Return whether it changed."""
        dirty, self._dirty = self._dirty, set()
        roles, services = roles or {}, self._services.objects
        if ip_types != self._ip_types or _withdrawn(roles) != _withdrawn(self._roles):
            dirty.update(services, self.by_service)
        elif roles != self._roles:
            dirty.update(key for key, each in services.items() if each.external_local or each.internal_local)
        self._ip_types, self._roles = ip_types, roles
        changed = False
        async for key in paced(dirty):
            service, slices = services.get(key), self._endpoints.of(key)
            routes = tuple(service_routes(service, slices, ip_types, self._node, roles)) if service else ()
            changed |= routes != self.by_service.pop(key, ())
            if routes:
                self.by_service[key] = routes
            self.stranded.discard(key)
            if service and self._is_stranded(service, slices):
                self.stranded.add(key)
        return changed

    def _is_stranded(self, service: Service, slices: Collection[Slice]) -> bool:
        return (service.external_local or service.internal_local) and any(
            local and role.strands(self._node, endpoints_of(slices, ip.version))
            for _, ip, local, role in _addresses(service, self._ip_types, self._roles)
        )

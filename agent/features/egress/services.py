"""ServiceExternalIP: choose the Service IPs for which this Node replies to ARP and NDP (Antrea v2.7).

The controller allocates a pool IP in the Service's status. The pool's hash ring picks one Node, as for
Egress; with externalTrafficPolicy Local, it must have an endpoint. The Service proxy does the load balancing.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from ipaddress import ip_address
from typing import Protocol

import msgspec

from agent.core.services import objects
from agent.core.services.endpoints import EndpointSlices
from agent.features.egress.pools import ALL_NODES, JOINING, Pools
from agent.features.egress.ring import Ring
from agent.host.gateway import LinkNotFound
from agent.net.model import IPAddress
from client.table import Part
from runtime.workqueue import ReconcileLoop

RESYNC = 60.0  # seconds


class Service(msgspec.Struct, frozen=True, gc=False):
    """The external IP settings of a LoadBalancer Service."""

    namespace: str
    name: str
    pool: str  # empty if Antrea does not manage its IP
    ip: str  # empty: it has none yet
    local: bool  # externalTrafficPolicy


def with_external_ip(service: objects.Service) -> Service | None:
    if service.type != "LoadBalancer":
        return None
    return Service(
        service.namespace,
        service.name,
        service.pool,
        str(service.ingress_ips[0]) if service.ingress_ips else "",
        service.external_local,
    )


class NeighborResponder(Protocol):
    """Replies to ARP and NDP for a set of IPs. Implemented by ``hostips.HostAddresses``."""

    async def answer_for(self, ips: Collection[IPAddress]) -> None: ...


class ServiceController:
    """The ServiceExternalIP reconciler. Start it with ``run``."""

    def __init__(
        self,
        node: str,
        services: Part[Service],
        endpoints: EndpointSlices,
        pools: Pools,
        addresses: NeighborResponder,
    ) -> None:
        self.services = services
        self.owners: Mapping[str, str] = {}  # assigned Node, if any, by namespace/name
        self._node = node
        self._endpoints = endpoints
        self._pools = pools
        self._addresses = addresses
        self._loop = ReconcileLoop(
            "service-external-ips", self._sync, expected=(LinkNotFound, OSError), resync=RESYNC
        )
        self._local: frozenset[str] = frozenset()  # Services with externalTrafficPolicy Local
        for source in (services, pools):
            source.on_change(self._loop.trigger_now)
        endpoints.on_service(self._endpoints_changed)

    def _endpoints_changed(self, key: str) -> None:
        if key in self._local:
            self._loop.trigger_now()

    async def run(self) -> None:
        """Wait for the pools and gossip, then reconcile until cancelled."""
        await self._pools.ready(JOINING)
        await self._loop.run()

    async def _sync(self) -> None:
        if self.services.synced:
            await self.reconcile()

    async def reconcile(self) -> None:
        """Choose each Service's Node and claim this Node's IPs. Errors of ``answer_for`` propagate."""
        rings = await self._pools.rings()
        if not rings[ALL_NODES].members:
            return  # membership is unknown: keep the current state
        occupied = self._pools.occupied.by
        managed = {
            key: one
            for key, one in self.services.objects.items()
            if one.pool in rings and one.ip and not occupied(one.ip)
        }
        self._local = frozenset(key for key, one in managed.items() if one.pool and one.local)
        self._endpoints.follow(self._local)
        owners = {}
        for key, service in managed.items():
            if service.pool and (owner := self._owner(key, service, rings[service.pool])):
                owners[key] = owner
        self.owners = owners
        await self._addresses.answer_for(
            {ip_address(managed[key].ip) for key, owner in owners.items() if owner == self._node}
        )

    def _owner(self, key: str, service: Service, ring: Ring) -> str | None:
        if not service.local:
            return ring.owner(service.ip)
        nodes = self._endpoints.nodes(key, ip_address(service.ip).version)
        if nodes is None:  # not known yet
            return self.owners.get(key)
        return next((name for name in ring.walk(service.ip) if name in nodes), None)

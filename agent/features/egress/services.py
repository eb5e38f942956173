"""ServiceExternalIP: choose the Service IPs for which this Node replies to ARP and NDP (Antrea v2.7).

The controller allocates a pool IP in the Service's status. The pool's hash ring picks one Node, as for
Egress; with externalTrafficPolicy Local, it must have an endpoint. The Service proxy does the load balancing.

A Node with the label exclude-from-external-load-balancers passes the IP on, unless all live Nodes of the pool
have the label. Older agents ignore the label, so the IP moves only once both Nodes have EXCLUSION_ANNOTATION.
Otherwise no Node might answer during an upgrade.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from ipaddress import ip_address
from typing import Protocol

import msgspec

from agent.core.nodes.annotation import annotate_node
from agent.core.nodes.objects import EXCLUSION_ANNOTATION
from agent.core.problems import Problem, ProblemReporter
from agent.core.services import exclusion, objects
from agent.core.services.endpoints import EndpointSlices
from agent.features.egress.pools import ALL_NODES, JOINING, Pools
from agent.features.egress.ring import Ring
from agent.host.gateway import LinkNotFound
from agent.net.model import IPAddress
from client.errors import ApiError, ConnectionFailed
from client.informer import Part
from client.rest import RestClient
from runtime.health import Severity
from runtime.tasks import Supervisor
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


class ExclusionReporter:
    """Sets this Node's EXCLUSION_ANNOTATION when it is needed, and writes the Events about the label."""

    def __init__(self, kube: RestClient, node: str) -> None:
        self._node = node
        self._problems = ProblemReporter(kube, node, "service-external-ip-events", "v1", "Node")
        self._loop = ReconcileLoop(
            "exclusion-annotation",
            lambda: annotate_node(kube, node, {EXCLUSION_ANNOTATION: "true"}),
            expected=(ApiError, ConnectionFailed),
            at_start=False,
            cooldown=1,
            severity=Severity.WARNING,
        )

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("service-external-ip-events", self._problems.run)
        supervisor.start("exclusion-annotation", self._loop.run)

    def report(self, notes: Collection[tuple[str, str]], annotate: bool) -> None:
        # As in the kubelet's Events, the name stands for the UID. kubectl describe looks for both.
        self._problems.update({Problem(self._node, self._node, *each) for each in notes})
        if annotate:
            self._loop.trigger()


class ServiceController:
    """The ServiceExternalIP reconciler. Start it with ``run``."""

    def __init__(
        self,
        node: str,
        services: Part[Service],
        endpoints: EndpointSlices,
        pools: Pools,
        addresses: NeighborResponder,
        reporter: ExclusionReporter | None = None,
    ) -> None:
        self.services = services
        self.owners: Mapping[str, str] = {}  # assigned Node, if any, by namespace/name
        self._node = node
        self._endpoints = endpoints
        self._pools = pools
        self._addresses = addresses
        self._reporter = reporter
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
        owners = self.owners = self._place({key: one for key, one in managed.items() if one.pool}, rings)
        await self._addresses.answer_for(
            {ip_address(managed[key].ip) for key, owner in owners.items() if owner == self._node}
        )

    def _place(self, services: Mapping[str, Service], rings: Mapping[str, Ring]) -> dict[str, str]:
        """Return the Services' Nodes, and report what this Node's label does to them."""
        excluded = {name for name, node in self._pools.nodes.items() if node.excluded}
        honoring = {name for name, node in self._pools.nodes.items() if node.honors_exclusion}
        eligible = {pool: rings[pool].members - excluded for pool in {one.pool for one in services.values()}}
        owners: dict[str, str] = {}
        notes, annotate = set(), False
        for key, service in services.items():
            ring = rings[service.pool]
            owner = self._owner(key, service, ring, ring.members)
            if owner in excluded and eligible[service.pool]:
                annotate |= self._node in ring.members
                successor = self._owner(key, service, ring, eligible[service.pool])
                if successor is None and owner == self._node:
                    notes.add(exclusion.stranded(self._node, key))
                if successor is None or {owner, successor} <= honoring:
                    owner = successor
            elif owner in excluded and owner == self._node:
                notes.add(exclusion.ignored(self._node))
            if owner:
                owners[key] = owner
        if self._reporter is not None:
            self._reporter.report(notes, annotate and self._node not in honoring)
        return owners

    def _owner(self, key: str, service: Service, ring: Ring, among: frozenset[str]) -> str | None:
        nodes = self._endpoints.nodes(key, ip_address(service.ip).version, among) if service.local else among
        if nodes is None:  # not known yet
            return self.owners.get(key)
        return next((name for name in ring.walk(service.ip) if name in nodes), None) if nodes else None

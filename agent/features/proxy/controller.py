"""AntreaProxy: incrementally reconcile OVS with Services and EndpointSlices.

    Services ───────┐
    EndpointSlices ─┼▶ dirty Services ─▶ changed BalancedPorts ─▶ flows, in one commit ─▶ host, conntrack
    Nodes (zone) ───┘

Existing flows stay unchanged until all three have synced, and while the Kubernetes API is unavailable.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Iterator
from typing import Protocol

from agent.core.nodes.controller import NodeController
from agent.core.services.endpoints import EndpointSlices
from agent.core.services.objects import Service
from agent.datapath.pipeline.results import ProgrammerError
from agent.features.proxy import nested
from agent.features.proxy.claims import Claims
from agent.features.proxy.connections import in_steps
from agent.features.proxy.endpoints import NodeTopology, chosen
from agent.features.proxy.frontends import desired_frontends
from agent.features.proxy.metrics import SYNC_SECONDS, family
from agent.features.proxy.model import BalancedPort, Changes, Frontend, PortKey
from agent.features.proxy.options import Options
from agent.features.proxy.parts import Committer, Flows, Host
from apis.labels import ZONE_LABEL
from client.informer import Informer
from runtime import log
from runtime.pace import Pace
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

GATHER = 0.02  # seconds to batch changes
AT_ONCE = 50  # endpoints whose flows are declared in one step
MANY = 500  # a Service with more endpoints is processed in a thread
LONGEST_AFFINITY = 65535  # seconds: flows cannot last longer


class Connections(Protocol):
    """The conntrack cleanup hooks. Implemented by ``connections.ServiceConnections``."""

    def expect(self, changes: Changes) -> None: ...

    def apply(self, changes: Changes) -> None: ...


class ProxyController:
    """The Service reconciler; start it with ``run``. ``ports`` has the desired state of each Service port."""

    def __init__(
        self,
        node: str,
        options: Options,
        services: Informer[Service],
        endpoints: EndpointSlices,
        nodes: NodeController,
        flows: Flows,
        programmer: Committer,
        host: Host | None = None,
        connections: Connections | None = None,
    ) -> None:
        """Create the reconciler. Pass ``host``, which redirects host traffic into OVS, only with proxyAll."""
        self.ports: dict[PortKey, BalancedPort] = {}
        self.synced = asyncio.Event()  # set once the initial flows are declared
        self._options = options
        self._services = services
        self._endpoints = endpoints
        self._nodes = nodes
        self._flows = flows
        self._programmer = programmer
        self._host = host
        self._connections = connections
        self._place = NodeTopology(node, same_node=options.same_node)
        self._claims = Claims()
        self._keys: dict[str, frozenset[PortKey]] = {}  # of each Service
        self._dirty: dict[str, None] = {}  # Services to look at, as namespace/name
        self._due: dict[str, None] = {}  # those that this pass looks at
        self._changes: dict[PortKey, BalancedPort | None] = {}  # not yet declared as flows
        self._contested: set[PortKey] = set()  # those of them that take addresses from each other
        self._behind: dict[PortKey, BalancedPort | None] = {}  # what has not reached host and conntrack yet
        # Host and conntrack need a pass even without port changes, as at startup.
        self._owed = True
        self._complaints: dict[str, list[str]] = {}  # the warnings that were logged, by Service
        self._readdressed = False  # the NodePort flows have outdated Node IPs
        self._loop = ReconcileLoop(
            "services", self._sync, expected=(OSError, ProgrammerError), debounce=GATHER, at_start=False
        )
        if host is not None:
            host.on_addresses(self._note_addresses)
        services.on_object(lambda key, before, now: self._touch(key))
        services.on_change(self._loop.trigger)
        endpoints.on_service(self._touch)
        endpoints.on_change(self._loop.trigger)
        nodes.on_change(self._loop.trigger)

    def _touch(self, service: str) -> None:
        self._dirty[service] = None
        if (imported := nested.imported_key(service)) in self._services.objects:
            self._dirty[imported] = None
        self._loop.trigger()

    def _note_addresses(self) -> None:
        self._readdressed = True
        self._loop.trigger()

    async def run(self) -> None:
        """Reconcile until cancelled."""
        await self._loop.run()

    async def _sync(self) -> None:
        if self._services.synced and self._endpoints.synced and self._nodes.known is not None:
            await self.reconcile()

    async def reconcile(self) -> None:
        """Reconcile the changed Services. Errors propagate, and the next pass resumes the work."""
        began = time.monotonic()
        await self._move()
        pace = Pace()
        # Defer later changes to the next pass, or a constantly changing Service would stall this one.
        self._due.update(self._dirty)
        self._dirty = {}
        failure = None
        while self._due:
            service = next(iter(self._due))
            try:
                await self._decide(service)
            except Exception as error:  # it must not keep the others waiting
                self._dirty[service], failure = None, error
            del self._due[service]
            if pace.due():
                await pace.yield_to_loop()
        for batch in list(self._batches()):
            self._flows.apply(batch)
            self._behind.update(batch)
            if pace.due():
                await pace.yield_to_loop()
        self._changes, self._contested = {}, set()
        self._claims.settled()
        if self._behind or self._owed:
            await self._bring_about()
            for version in self._options.versions:
                SYNC_SECONDS.labels(family(version)).observe(time.monotonic() - began)
        if self._readdressed and self._host is not None:
            addresses = self._host.addresses
            self._flows.set_node_addresses(addresses)
            await self._programmer.commit()
            self._readdressed = addresses != self._host.addresses
        self.synced.set()
        if failure is not None:
            raise failure

    async def _move(self) -> None:
        """Mark the Services dirty that are affected by a change of this Node's zone or of any Node IP."""
        nodes, place = self._nodes.known or {}, self._place
        own = nodes.get(place.node)
        zone = own.labels.get(ZONE_LABEL, "") if own is not None else place.zone
        node_ips = frozenset(ip for node in nodes.values() for ip in node.node_ips)
        if (zone, node_ips) == (place.zone, place.node_ips):
            return
        self._place = NodeTopology(place.node, zone, node_ips, place.same_node)
        if self._host is not None and node_ips != place.node_ips:
            self._owed = True  # it leaves the addresses of nodes alone
        if zone != place.zone:
            self._dirty.update(dict.fromkeys(self._services.objects))
            return
        changed, pace = node_ips ^ place.node_ips, Pace()
        for part in list(self._endpoints.objects.values()):
            if any(endpoint.ip in changed for endpoint in part.endpoints):
                self._dirty[part.service] = None
            if pace.due():
                await pace.yield_to_loop()

    async def _decide(self, name: str) -> None:
        """Recompute the frontends and endpoints of one Service's ports."""
        service = self._services.objects.get(name)
        wanted = desired_frontends(service, self._options) if service is not None else {}
        for key in self._keys.pop(name, frozenset()) - wanted.keys():
            self._claim(key, "", "", ())
            self._change(key, None)
        if service is None or not wanted:
            self._complaints.pop(name, None)
            return
        self._keys[name] = frozenset(wanted)
        for key, (port, faces) in wanted.items():
            self._claim(key, service.created, port.protocol, faces)
        slices = list(self._endpoints.of(name))
        exported = nested.find_exported(service, self._services.objects)
        many = sum(len(part.endpoints) for part in slices) > MANY
        for key, (port, faces) in wanted.items():
            won = self._claims.won(key, port.protocol, faces)
            if not won:
                self._change(key, None)
                continue
            given = port, key.version, won, slices, self._place
            cluster, local = await asyncio.to_thread(chosen, *given) if many else chosen(*given)
            if cluster and exported and any(each.ip in exported.cluster_ips for each in cluster):
                inner = list(self._endpoints.of(f"{exported.namespace}/{exported.name}"))
                cluster = await asyncio.to_thread(
                    nested.resolve, cluster, port.protocol, exported, inner, self._place
                )
            affinity = min(service.affinity, LONGEST_AFFINITY)
            self._change(
                key,
                BalancedPort(
                    port.protocol, won, cluster, local, affinity, self._options.health_port(service)
                ),
            )
        self._warn(name, service)

    def _warn(self, name: str, service: Service) -> None:
        """Log once what the Service asks for and does not get."""
        problems = []
        if service.affinity > LONGEST_AFFINITY:
            limit = f"{LONGEST_AFFINITY} s, the OpenFlow maximum"
            problems.append(f"session affinity lasts {limit}, instead of {service.affinity} s")
        if problem := self._options.mode_problem(service):
            problems.append(problem)
        logged = self._complaints.pop(name, [])
        if problems:
            self._complaints[name] = problems
        for problem in problems:
            if problem not in logged:
                logger.warning("Service %s: %s", name, problem)

    def _claim(self, key: PortKey, created: str, protocol: str, wanted: Iterable[Frontend]) -> None:
        """Update a port's address claims, and queue the Services that may gain or lose an address."""
        if others := self._claims.put(key, created, protocol, wanted):
            self._contested |= others | {key}
            self._due.update(dict.fromkeys(f"{other.namespace}/{other.service}" for other in others))

    def _change(self, key: PortKey, port: BalancedPort | None) -> None:
        if self.ports.get(key) == port:
            return
        if port is None:
            del self.ports[key]
        else:
            self.ports[key] = port
        self._changes[key] = port

    def _batches(self) -> Iterator[dict[PortKey, BalancedPort | None]]:
        """Yield the pending changes in batches. Ports that exchange addresses share one batch, so that a
        concurrent commit cannot apply half of the exchange.
        """
        together = {key: port for key, port in self._changes.items() if key in self._contested}
        if together:
            yield together
        batch: dict[PortKey, BalancedPort | None] = {}
        size = 0
        for key, port in self._changes.items():
            if key in together:
                continue
            batch[key] = port
            size += 1 if port is None else 1 + len(port.cluster or ()) + len(port.local or ())
            if size >= AT_ONCE:
                yield batch
                batch, size = {}, 0
        if batch:
            yield batch

    async def _bring_about(self) -> None:
        """Commit the flows, then update conntrack and the host, whose redirected traffic needs the flows."""
        if self._connections is not None:
            await in_steps(self._connections.expect, self._behind)
        if self._host is not None:
            self._host.expect()
        await self._programmer.commit()
        if self._connections is not None:
            await in_steps(self._connections.apply, self._behind)
        if self._host is not None:
            await self._host.apply(self._behind)
        self._behind, self._owed = {}, False

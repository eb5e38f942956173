"""AntreaProxy: brings what Services and EndpointSlices say into Open vSwitch, each change by itself.

    Services ───────┐
    EndpointSlices ─┼▶ Services to look at ─▶ BalancedPorts that differ ─▶ flows, in one commit ─▶ host,
    Nodes (zone) ───┘                                                                             conntrack

Nothing is declared before all three are known: until then what earlier agents have left stays as it is, and
for as long as the Kubernetes API is away nothing changes.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable, Iterator
from typing import Protocol

from agent.nodes.controller import NodeController
from agent.proxy.claims import Claims
from agent.proxy.endpoints import Place, chosen
from agent.proxy.figures import SYNC_SECONDS, family
from agent.proxy.frontends import wanted_by
from agent.proxy.model import BalancedPort, Changes, Frontend, PortKey
from agent.proxy.options import Options
from agent.proxy.parts import Committer, Flows, Host
from agent.services.endpoints import EndpointSlices
from agent.services.objects import Service
from apiserver.pace import Pace
from client.table import Table
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

GATHER = 0.02  # seconds: what comes so soon after a change is committed with it
AT_ONCE = 50  # endpoints whose flows are declared in one step
MANY = 500  # endpoints of one Service that are better sorted beside the event loop
ZONE_LABEL = "topology.kubernetes.io/zone"
LONGEST_AFFINITY = 65535  # seconds: flows cannot last longer


class Connections(Protocol):
    """``agent.proxy.connections.StaleConnections`` is one."""

    def expect(self, changes: Changes) -> None: ...

    def apply(self, changes: Changes) -> None: ...


class ProxyController:
    """``run`` it. ``ports`` is what has been decided."""

    def __init__(
        self,
        node: str,
        options: Options,
        services: Table[Service],
        endpoints: EndpointSlices,
        nodes: NodeController,
        flows: Flows,
        programmer: Committer,
        host: Host | None = None,
        connections: Connections | None = None,
    ) -> None:
        """``host``: only with ``options.proxy_all``."""
        self.ports: dict[PortKey, BalancedPort] = {}
        self.synced = asyncio.Event()  # all flows that the first known state of the cluster needs are wanted
        self._options = options
        self._services = services
        self._endpoints = endpoints
        self._nodes = nodes
        self._flows = flows
        self._programmer = programmer
        self._host = host
        self._connections = connections
        self._place = Place(node, same_node=options.same_node)
        self._claims = Claims()
        self._keys: dict[str, frozenset[PortKey]] = {}  # of each Service
        self._dirty: dict[str, None] = {}  # Services to look at, as namespace/name
        self._due: dict[str, None] = {}  # those that this pass looks at
        self._changes: dict[PortKey, BalancedPort | None] = {}  # what the flows have not been told yet
        self._contested: set[PortKey] = set()  # those of them that take addresses from each other
        self._behind: dict[PortKey, BalancedPort | None] = {}  # what has not reached host and conntrack yet
        # Whether they have work also without a port that changes; at first, what an earlier agent has left.
        self._owed = True
        self._complaints: dict[str, int] = {}  # Services whose affinity is too long
        self._readdressed = False  # whether the node's addresses have changed since the flows were told
        self._wake = asyncio.Event()
        if host is not None:
            host.on_addresses(self._note_addresses)
        services.on_object(lambda key, before, now: self._touch(key))
        services.on_change(self._wake.set)
        endpoints.on_service(self._touch)
        endpoints.on_change(self._wake.set)
        nodes.on_change(self._wake.set)

    def _touch(self, service: str) -> None:
        self._dirty[service] = None
        self._wake.set()

    def _note_addresses(self) -> None:
        self._readdressed = True
        self._wake.set()

    async def run(self) -> None:
        """Never returns; cancel it."""
        backoff = Backoff(initial=0.2, maximum=30.0)
        while True:
            await self._wake.wait()
            await asyncio.sleep(GATHER)
            self._wake.clear()
            if not (self._services.synced and self._endpoints.synced and self._nodes.known is not None):
                continue
            try:
                await self.reconcile()
            except Exception as error:  # OVS or the host refuse for the moment: try again
                delay = backoff.next()
                logger.warning("Services could not be brought about, next try in %.1f s: %s", delay, error)
                self._wake.set()
                await asyncio.sleep(delay)
            else:
                backoff.reset()

    async def reconcile(self) -> None:
        """One pass. Raises what the parts raise; the next one goes on from there."""
        began = time.monotonic()
        await self._move()
        pace = Pace()
        # What changes from now on is for the next pass: a Service that never rests would let none end.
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
                await pace.rest()
        for batch in list(self._batches()):
            self._flows.apply(batch)
            self._behind.update(batch)
            if pace.due():
                await pace.rest()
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
        """Nodes have come, gone, or changed: to which Services that matters."""
        nodes, place = self._nodes.known or {}, self._place
        own = nodes.get(place.node)
        zone = own.labels.get(ZONE_LABEL, "") if own is not None else place.zone
        node_ips = frozenset(ip for node in nodes.values() for ip in node.node_ips)
        if (zone, node_ips) == (place.zone, place.node_ips):
            return
        self._place = Place(place.node, zone, node_ips, place.same_node)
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
                await pace.rest()

    async def _decide(self, name: str) -> None:
        """Look at one Service."""
        service = self._services.objects.get(name)
        wanted = wanted_by(service, self._options) if service is not None else {}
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
        many = sum(len(part.endpoints) for part in slices) > MANY
        for key, (port, faces) in wanted.items():
            won = self._claims.won(key, port.protocol, faces)
            if not won:
                self._change(key, None)
                continue
            given = port, key.version, won, slices, self._place
            cluster, local = await asyncio.to_thread(chosen, *given) if many else chosen(*given)
            affinity = min(service.affinity, LONGEST_AFFINITY)
            self._change(
                key,
                BalancedPort(
                    port.protocol, won, cluster, local, affinity, self._options.health_port(service)
                ),
            )
        self._limited(name, service.affinity)

    def _limited(self, name: str, affinity: int) -> None:
        if affinity <= LONGEST_AFFINITY:
            self._complaints.pop(name, None)
        elif self._complaints.get(name) != affinity:
            self._complaints[name] = affinity
            logger.warning(
                "Service %s: clients keep their endpoint for %d s and not for %d s, the limit of flows",
                name, LONGEST_AFFINITY, affinity,
            )  # fmt: skip

    def _claim(self, key: PortKey, created: str, protocol: str, wanted: Iterable[Frontend]) -> None:
        """An address may come from another Service by that, or go to one."""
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
        """What the flows are told in one step each. Addresses change hands in one: no other part of the agent
        can commit a half of that."""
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
        """The flows come first: what the host sends into the bridge has to find them."""
        if self._connections is not None:
            self._connections.expect(self._behind)
        if self._host is not None:
            self._host.expect()
        await self._programmer.commit()
        if self._connections is not None:
            self._connections.apply(self._behind)
        if self._host is not None:
            await self._host.apply(self._behind)
        self._behind, self._owed = {}, False

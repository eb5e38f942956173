"""Maintain a consistent hash ring of the live Nodes that each ExternalIPPool selects.

Liveness comes only from gossip, not from readiness or cordons (Antrea v2.7).
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import NamedTuple, Protocol

from agent.core.nodes.objects import EGRESS_LIMIT_ANNOTATION, NodeFacts
from agent.features.egress.inputs import Pool
from agent.features.egress.placement import NO_TOPOLOGY, Topology
from agent.features.egress.reserved_ips import ReservedIPs
from agent.features.egress.ring import Ring
from agent.features.egress.unassignable_ips import Refused
from agent.net.model import IPAddress
from apis.labels import EVERYTHING, ZONE_LABEL, Selector
from client.informer import Informer
from runtime import log

logger = log.get(__name__)

JOINING = 5.0  # seconds
ALL_NODES = ""  # used instead of a pool name as the key of the ring of all Nodes
LINUX = ("kubernetes.io/os", "linux")
_INTEGER = re.compile(r"[+-]?[0-9]{1,18}", re.ASCII)


class Nodes(Protocol):
    """The cluster's Nodes. Implemented by ``NodeController``."""

    @property
    def known(self) -> Mapping[str, NodeFacts] | None: ...

    def on_change(self, listener: Callable[[], None]) -> None: ...


class Memberlist(Protocol):
    """The live Nodes according to gossip. Empty until there is a key."""

    @property
    def alive(self) -> frozenset[str]: ...

    def on_change(self, callback: Callable[[], None]) -> None: ...

    def set_peers(self, peers: Mapping[str, IPAddress]) -> None: ...

    def set_key(self, key: bytes | None) -> None: ...


class _Rings(NamedTuple):
    selected: Ring
    alive: Ring


class Pools:
    """Caches the pools' hash rings and updates them incrementally."""

    def __init__(self, node: str, table: Informer[Pool], nodes: Nodes, memberlist: Memberlist) -> None:
        self.node = node
        self.table = table
        self.occupied = ReservedIPs((nodes.known or {}).values())
        self.refused = Refused((nodes.known or {}).values())
        self._nodes = nodes
        self._memberlist = memberlist
        self.topology = NO_TOPOLOGY  # as of the last call of ``rings``
        self._rings: dict[Selector, _Rings] = {}
        self._by_name: dict[str, Ring] = {}
        self._stale = True
        self._lock = asyncio.Lock()
        self._change = asyncio.Event()
        self._listeners: list[Callable[[], None]] = []
        self._complaints: set[tuple[str, str]] = set()
        nodes.on_change(self._nodes_changed)
        for source in (table, nodes, memberlist):
            source.on_change(self._changed)

    def on_change(self, listener: Callable[[], None]) -> None:
        """Register a listener for possible changes of a ring or limit. It must not block or raise."""
        self._listeners.append(listener)

    @property
    def nodes(self) -> Mapping[str, NodeFacts]:
        return self._nodes.known or {}

    def _changed(self) -> None:
        self._stale = True
        self._change.set()
        for listener in self._listeners:
            listener()

    def _nodes_changed(self) -> None:
        self.occupied = ReservedIPs((self._nodes.known or {}).values())
        self.refused = Refused((self._nodes.known or {}).values())
        self._memberlist.set_peers(self._peers())

    def _peers(self) -> dict[str, IPAddress]:
        """Return the gossip addresses of the other Linux Nodes."""
        return {
            name: node.transport_ips[0]
            for name, node in (self._nodes.known or {}).items()
            if name != self.node and node.transport_ips and node.labels.get(LINUX[0]) == LINUX[1]
        }

    def sees_majority(self) -> bool:
        """Return whether this Node sees a majority alive. On a tie, the half with the first name wins."""
        names = sorted({self.node, *self._peers()})
        alive = self._memberlist.alive.intersection(names)
        return 2 * len(alive) + (names[0] in alive) > len(names)

    def is_cut_off_from(self, name: str) -> bool:
        """Return whether this Node is in a minority, and the pool has Nodes that may be in the majority."""
        pool, alive = self.table.objects.get(name), self._memberlist.alive
        if pool is None or self.sees_majority():
            return False
        nodes = self._nodes.known or {}
        return any(pool.selector.matches(nodes[peer].labels) for peer in self._peers().keys() - alive)

    async def ready(self, patience: float = JOINING) -> None:
        """Wait for Nodes and pools to sync, then up to ``patience`` seconds for gossip to find a peer.
        Otherwise a starting agent would consider itself alone and take all IPs.
        """
        while not self.table.synced or self._nodes.known is None:
            await self._next_change()
        with suppress(TimeoutError):
            async with asyncio.timeout(patience):
                while not self._joined():
                    await self._next_change()

    def _joined(self) -> bool:
        alive, peers = self._memberlist.alive, self._peers()
        return bool(alive) and not (peers and alive.isdisjoint(peers))

    async def _next_change(self) -> None:
        self._change.clear()
        await self._change.wait()

    async def rings(self) -> Mapping[str, Ring]:
        """Return the cached hash rings by pool name, with the ring of all Nodes under ``ALL_NODES``."""
        async with self._lock:
            if not self._stale:
                return self._by_name
            selectors = {name: pool.selector for name, pool in self.table.objects.items()}
            selectors[ALL_NODES] = EVERYTHING
            given = self._rings, set(selectors.values()), list(self.nodes.values()), self._memberlist.alive
            self._stale = False
            try:  # a ring of a thousand nodes takes longer than the event loop may wait
                self._rings, zones = await asyncio.to_thread(_rings_and_zones, *given)
            except BaseException:
                self._stale = True
                raise
            rings = {name: self._rings[selector] for name, selector in selectors.items()}
            self._by_name = {name: each.alive for name, each in rings.items()}
            self.topology = Topology(zones, {name: each.selected for name, each in rings.items()})
            return self._by_name

    def limits(self) -> dict[str, int]:
        """Return the Egress IP limit of each Node that has the annotation. A limit below 1 allows no IPs."""
        limits = {}
        for name, node in (self._nodes.known or {}).items():
            if not node.egress_limit:
                continue
            if _INTEGER.fullmatch(node.egress_limit):
                limits[name] = int(node.egress_limit)
            elif (name, node.egress_limit) not in self._complaints:
                self._complaints.add((name, node.egress_limit))
                logger.error(
                    "The annotation %s of Node %s is %r, which is not a number: using maxEgressIPsPerNode",
                    EGRESS_LIMIT_ANNOTATION,
                    name,
                    node.egress_limit,
                )
        return limits


def _rings_and_zones(
    known: dict[Selector, _Rings], selectors: set[Selector], nodes: list[NodeFacts], alive: frozenset[str]
) -> tuple[dict[Selector, _Rings], dict[str, str]]:
    """Build the rings of each selector, reusing those whose members are unchanged."""
    described = [(node.name, node.labels) for node in nodes]
    described = [(name, labels) for name, labels in described if labels.get(LINUX[0]) == LINUX[1]]
    rings = {}
    for selector in selectors:
        old = known.get(selector) or _Rings(Ring(), Ring())
        members = {name for name, labels in described if selector.matches(labels)}
        selected = _ring_of(members, old.selected, old.alive)
        rings[selector] = _Rings(selected, _ring_of(members & alive, selected, old.alive))
    return rings, {name: zone for name, labels in described if (zone := labels.get(ZONE_LABEL))}


def _ring_of(members: set[str], *known: Ring) -> Ring:
    return next((ring for ring in reversed(known) if ring.members == members), None) or known[0].changed(
        members
    )

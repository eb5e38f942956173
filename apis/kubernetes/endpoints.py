"""Kubernetes' rule for choosing among the endpoints of a Service.

New connections go to ready endpoints or, if there is none, to those that are terminating but still serving.
The choice is made separately for each IP family, so callers pass the endpoints of one family. With the
traffic policy Local, it is made among the endpoints of one Node.

The functions take and return endpoints by a key of the caller's choice, usually the address and port.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from operator import attrgetter
from typing import Protocol, TypeVar

import msgspec


class Conditions(msgspec.Struct, frozen=True, gc=False):
    """An endpoint's conditions as the API stores them."""

    ready: bool | None = None
    serving: bool | None = None
    terminating: bool | None = None

    def with_defaults(self) -> tuple[bool, bool, bool]:
        """Return ready, serving and terminating. If absent, the first two are true and the last is false."""
        return self.ready is not False, self.serving is not False, self.terminating is True


class Endpoint(Protocol):
    """An entry of an EndpointSlice. ``zones`` and ``nodes`` are its topology hints."""

    @property
    def node(self) -> str: ...
    @property
    def ready(self) -> bool: ...
    @property
    def serving(self) -> bool: ...
    @property
    def terminating(self) -> bool: ...
    @property
    def zones(self) -> tuple[str, ...]: ...
    @property
    def nodes(self) -> tuple[str, ...]: ...


K = TypeVar("K")
E = TypeVar("E", bound=Endpoint)


def can_serve(endpoint: Endpoint) -> bool:
    """Return whether an endpoint can get new connections, at least as a last resort."""
    return endpoint.ready or (endpoint.serving and endpoint.terminating)


def deduplicate(entries: Iterable[tuple[K, E]], node: str | None = None) -> dict[K, E]:
    """Keep one entry for each key, because an endpoint can be in several slices at once.

    As in kube-proxy, an entry on ``node`` wins. After that the healthiest does, whatever the slices' order.
    """
    found: dict[K, E] = {}
    for key, endpoint in entries:
        other = found.setdefault(key, endpoint)
        if other is not endpoint and _rank(other, node) < _rank(endpoint, node):
            found[key] = endpoint
    return found


def select(endpoints: Mapping[K, E]) -> dict[K, E]:
    """Return the endpoints that get new connections, regardless of topology."""
    return _ready(endpoints) or {key: each for key, each in endpoints.items() if can_serve(each)}


def select_local(endpoints: Mapping[K, E], node: str) -> dict[K, E]:
    """Return the endpoints that a Node uses with the traffic policy Local."""
    return select({key: each for key, each in endpoints.items() if each.node == node})


def select_cluster(endpoints: Mapping[K, E], node: str, zone: str, node_hints: bool) -> dict[K, E]:
    """Return the endpoints that a Node uses with the traffic policy Cluster.

    Ready endpoints with a hint for the Node come first if ``node_hints`` is set, then those for its zone.
    """
    ready = _ready(endpoints)
    return (
        (node_hints and _hinted(ready, attrgetter("nodes"), node))
        or _hinted(ready, attrgetter("zones"), zone)
        or ready
        or select(endpoints)
    )


def entry_nodes(endpoints: Iterable[Endpoint], among: Collection[str] | None = None) -> frozenset[str]:
    """Return the Nodes that should attract external traffic with the traffic policy Local.

    These are the Nodes that pass kube-proxy's health check, which counts ready endpoints. If none passes,
    they are the Nodes that can still serve. ``among`` limits the choice to Nodes that traffic can reach.
    """
    placed = (each for each in endpoints if each.node and (among is None or each.node in among))
    return frozenset(each.node for each in select(dict(enumerate(placed))).values())


def _rank(each: Endpoint, node: str | None) -> tuple[object, ...]:
    return each.node == node, each.ready, each.serving, each.terminating, each.zones, each.nodes, each.node


def _ready(endpoints: Mapping[K, E]) -> dict[K, E]:
    return {key: each for key, each in endpoints.items() if each.ready}


def _hinted(ready: Mapping[K, E], hints: Callable[[E], Collection[str]], name: str) -> dict[K, E]:
    """Hints apply only if every ready endpoint has one."""
    if not all(map(hints, ready.values())):
        return {}
    return {key: each for key, each in ready.items() if name in hints(each)}

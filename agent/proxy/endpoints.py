"""Which endpoints a port of a Service has on this node (Antrea v2.7, Kubernetes' topology hints).

    those that are ready ─▶ meant for this node ─┐
                       └──▶ meant for its zone ──┼▶ else all that are ready ─▶ else those that still serve

Hints count only where every endpoint that is ready has one, and one of them is for here.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from operator import attrgetter

import msgspec

from agent.model import IPAddress
from agent.proxy.model import Endpoint, Frontend
from agent.services.objects import Port
from agent.services.slices import Slice, SliceEndpoint


class Place(msgspec.Struct, frozen=True):
    """Where this node is, and which addresses are those of nodes."""

    node: str
    zone: str = ""  # empty: nobody has said
    node_ips: frozenset[IPAddress] = msgspec.field(default_factory=frozenset)
    same_node: bool = False  # whether hints for nodes count


Found = Mapping[tuple[IPAddress, int], SliceEndpoint]  # by address and port


def chosen(
    port: Port, version: int, frontends: Iterable[Frontend], slices: Collection[Slice], place: Place
) -> tuple[tuple[Endpoint, ...] | None, tuple[Endpoint, ...] | None]:
    """``cluster`` and ``local`` of a ``BalancedPort``. Clients of this node reach external addresses as if
    their traffic policy were Cluster, and answers of DSR come from the nodes of the endpoints."""
    frontends = tuple(frontends)
    found = _found(port, version, slices, place)
    cluster = local = None
    if any(each.external or not each.local_only for each in frontends):
        cluster = _endpoints(_everywhere(found, place), place)
    if any(each.local_only or each.direct_return for each in frontends):
        here = {key: each for key, each in found.items() if each.node == place.node}
        local = _endpoints(_ready(here) or _leaving(here), place)
    return cluster, local


def _found(port: Port, version: int, slices: Collection[Slice], place: Place) -> Found:
    """What the slices say under the port's name. One endpoint may be in several, for a moment with different
    words on it: the best of them counts, whatever their order."""
    found: dict[tuple[IPAddress, int], SliceEndpoint] = {}
    for part in slices:
        if part.version != version:
            continue
        name = port.name, port.protocol
        for number in {each.port for each in part.ports if (each.name, each.protocol) == name}:
            for endpoint in part.endpoints:
                key = endpoint.ip, number
                other = found.get(key)
                if other is None or _rank(other, place) < _rank(endpoint, place):
                    found[key] = endpoint
    return found


def _rank(endpoint: SliceEndpoint, place: Place) -> tuple[object, ...]:
    return (
        endpoint.node == place.node,
        endpoint.ready,
        endpoint.serving,
        endpoint.terminating,
        endpoint.zones,
        endpoint.nodes,
        endpoint.node,
    )


def _ready(found: Found) -> Found:
    return {key: each for key, each in found.items() if each.ready}


def _leaving(found: Found) -> Found:
    """Those that are about to end and still answer: better than nobody."""
    return {key: each for key, each in found.items() if each.serving and each.terminating}


def _everywhere(found: Found, place: Place) -> Found:
    ready = _ready(found)
    return (
        (place.same_node and _near(ready, attrgetter("nodes"), place.node))
        or _near(ready, attrgetter("zones"), place.zone)
        or ready
        or _leaving(found)
    )


def _near(ready: Found, hints: Callable[[SliceEndpoint], Collection[str]], name: str) -> Found:
    if not all(map(hints, ready.values())):
        return {}
    return {key: each for key, each in ready.items() if name in hints(each)}


def _endpoints(found: Found, place: Place) -> tuple[Endpoint, ...]:
    """In an order that follows from what they are."""
    return tuple(
        Endpoint(
            ip,
            port,
            local=each.node == place.node,
            remote=each.node not in ("", place.node) and ip not in place.node_ips,
            leaving=not each.ready,
        )
        for (ip, port), each in sorted(found.items(), key=lambda item: (int(item[0][0]), item[0][1]))
    )

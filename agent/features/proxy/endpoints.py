"""Select the endpoints that this Node uses for a Service port (Antrea v2.7, Kubernetes topology hints).

The first non-empty set wins: ready and hinted for this Node; ready and hinted for its zone; all ready;
serving and terminating. Hints apply only if every ready endpoint has one.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from operator import attrgetter

import msgspec

from agent.core.services.objects import Port
from agent.core.services.slices import Slice, SliceEndpoint
from agent.features.proxy.model import Endpoint, Frontend
from agent.net.model import IPAddress


class NodeTopology(msgspec.Struct, frozen=True):
    """This Node's name and zone, and the IPs of all Nodes."""

    node: str
    zone: str = ""  # empty if unlabeled
    node_ips: frozenset[IPAddress] = msgspec.field(default_factory=frozenset)
    same_node: bool = False  # whether hints for nodes count


Found = Mapping[tuple[IPAddress, int], SliceEndpoint]  # by address and port


def chosen(
    port: Port, version: int, frontends: Iterable[Frontend], slices: Collection[Slice], place: NodeTopology
) -> tuple[tuple[Endpoint, ...] | None, tuple[Endpoint, ...] | None]:
    """Return a port's cluster-wide and local endpoints, each None if unused.

    External frontends always need the former, because local clients ignore externalTrafficPolicy. DSR needs
    the latter, because the endpoint's Node sends the replies.
    """
    frontends = tuple(frontends)
    found = _found(port, version, slices, place)
    cluster = local = None
    if any(each.external or not each.local_only for each in frontends):
        cluster = _endpoints(_everywhere(found, place), place)
    if any(each.local_only or each.direct_return for each in frontends):
        here = {key: each for key, each in found.items() if each.node == place.node}
        local = _endpoints(_ready(here) or _leaving(here), place)
    return cluster, local


def _found(port: Port, version: int, slices: Collection[Slice], place: NodeTopology) -> Found:
    """Collect a port's endpoints from the slices. Among duplicates, the highest ``_rank`` wins."""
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


def _rank(endpoint: SliceEndpoint, place: NodeTopology) -> tuple[object, ...]:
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
    """Return the endpoints that are terminating but still serving, as a last resort."""
    return {key: each for key, each in found.items() if each.serving and each.terminating}


def _everywhere(found: Found, place: NodeTopology) -> Found:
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


def _endpoints(found: Found, place: NodeTopology) -> tuple[Endpoint, ...]:
    """Convert slice endpoints to ``Endpoint``s, sorted by IP and port."""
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

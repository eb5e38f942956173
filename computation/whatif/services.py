"""Compare who can use a Service before and after a change to its selector or ports."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import reduce
from operator import and_, or_

from computation.reachability import describing, dimensions
from computation.reachability.comparing import CLOSES, MAY_CLOSE, MAY_OPEN, OPENS
from computation.reachability.members import ADDRESSES, SERVICE, Member
from computation.reachability.model import Model
from computation.reachability.peermaps import EMPTY, PeerMap
from computation.reachability.services import Backends, Route, Routing
from computation.reachability.sets import ConnectionSet, Dimension
from computation.reachability.snapshot import Snapshot
from computation.whatif.changes import OTHER_PEERS, Change

Rerouted = tuple[Routing, Routing]  # before and after


def rerouting(
    snapshots: Sequence[Snapshot], models: Sequence[Model], services: Sequence[Rerouted]
) -> Iterator[Change]:
    """Yield the clients that gain or lose a port of each Service, on some or on all of its backends."""
    finders = [Backends(*each) for each in zip(snapshots, models, strict=True)] if services else []
    for both in services:
        routes = [{each[:2]: each for each in service.routes} for service in both]
        for port in sorted(routes[0].keys() | routes[1].keys()):
            old, new = (each.get(port) for each in routes)
            if (old, both[0].selector) == (new, both[1].selector):
                continue
            before, after = _clients(finders[0], both[0], old), _clients(finders[1], both[1], new)
            reason = f"the port leads to {_target(both[1], new)} instead of {_target(both[0], old)}"
            for opens, more, fewer in ((True, after, before), (False, before, after)):
                difference = reduce(or_, (a - b for a, b in zip(more, fewer, strict=True)))
                yield from _changes(models[1], both[1], port, opens, difference, reason)


def _clients(backends: Backends, service: Routing, route: Route | None) -> tuple[PeerMap, PeerMap]:
    """Return the connections that some backend admits, and those that all do, whatever their ports are."""
    found = [
        PeerMap((each.for_some(_is_port), peers) for each, peers in allowed)
        for _, allowed in (backends.clients(service, route) if route else ())
    ]
    return reduce(or_, found or [EMPTY]), reduce(and_, found or [EMPTY])


def _is_port(dimension: Dimension) -> bool:
    return dimension in (dimensions.PORT, dimensions.PORT_NAME, dimensions.SERVICE)


def _target(service: Routing, route: Route | None) -> str:
    return f"port {route.target} of {service.pods}" if route and service.selector else "no Pod"


def _changes(
    model: Model, service: Routing, port: tuple[str, int], opens: bool, difference: PeerMap, reason: str
) -> Iterator[Change]:
    outside = model.of_kind(ADDRESSES)
    listed: dict[tuple[str, tuple[int, ...]], list[str]] = {}
    for role, classes in (("", ~outside), (dimensions.SOURCE, outside)):
        for connections, peers in difference.among(classes):
            for part in describing.parts(_one_example(connections), role):
                names = part.outside if role else map(str, model.members(peers))
                listed.setdefault((part.condition, part.versions), []).extend(names)
    for (condition, versions), sources in listed.items():
        yield Change(
            change=(MAY_OPEN if opens else MAY_CLOSE) if condition else OPENS if opens else CLOSES,
            scope=OTHER_PEERS,
            sources=sorted(set(sources)),
            destinations=[str(Member(SERVICE, *service.key))],
            protocol=port[0],
            port=port[1],
            condition=condition,
            ip_families=[f"IPv{each}" for each in versions],
            connections=len(set(sources)),
            reason=reason,
        )


def _one_example(connections: ConnectionSet) -> ConnectionSet:
    """Keep one combination of unknown labels, since there can be very many."""
    regardless = connections.for_all(dimensions.is_label)
    return regardless or describing.example(connections)

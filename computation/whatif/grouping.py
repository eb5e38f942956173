"""Subtract two models from each other, and group the difference by what changes and for whom."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import lru_cache
from itertools import islice
from typing import Final, NamedTuple

from computation.reachability import dimensions, evaluating
from computation.reachability.affected import affected_sources
from computation.reachability.dimensions import DESTINATION, DOMAIN_NAME, FAMILY, SERVICE, SOURCE, TRAFFIC
from computation.reachability.ends import Traffic
from computation.reachability.members import ADDRESSES, NODE
from computation.reachability.model import Model
from computation.reachability.peermaps import PeerMap, indexes
from computation.reachability.rules import EGRESS
from computation.reachability.sets import ALL, ConnectionSet, Dimension, union
from computation.whatif.changes import LAYER_7, OTHER_PEERS, UNDECLARED_PORTS

DeclaredPorts = Callable[[int], tuple[frozenset[Traffic], frozenset[Traffic]]]
"""Return the ports that a class of Pods declares, before and after the change."""

MAX_CASES: Final = 100  # of a possible change that are listed one by one
_NO_PORT: Final = Traffic()


class Effect(NamedTuple):
    """What happens between two classes. It is ``certain`` unless it depends on something unknown."""

    opens: bool
    certain: bool
    scope: str
    connections: ConnectionSet
    port: Traffic = _NO_PORT  # the declared port, if it is about one
    own_pods: bool = False  # whether it is from Nodes to their own Pods, which ingress rules do not filter
    summary_of: ConnectionSet = ALL  # the exact set, if it has too many conditions to list


class Group(NamedTuple):
    effect: Effect
    sources: int
    destinations: int


def groups(before: Model, after: Model, classes: int, declared: DeclaredPorts) -> list[Group]:
    """Return the whole difference between two models, for the connections among some classes."""
    found: dict[tuple[Effect, int], int] = defaultdict(int)
    affected = affected_sources(before, after)
    for destination in indexes(classes):
        ports = declared(destination)
        if peers := classes if ports[0] != ports[1] else classes & affected[destination]:
            old, new = before.allowed(destination, peers), after.allowed(destination, peers)
            effects: dict[Effect, int] = defaultdict(int)
            for effect, sources in _effects(after, destination, old, new, *ports):
                effects[effect] |= sources
            for key in effects.items():
                found[key] |= 1 << destination
    return [Group(*key, bits) for key, bits in found.items() if key[1]] + _own_pods(before, after, classes)


def _effects(
    model: Model,
    destination: int,
    old: PeerMap,
    new: PeerMap,
    old_ports: frozenset[Traffic],
    new_ports: frozenset[Traffic],
) -> Iterator[tuple[Effect, int]]:
    outside = model.of_kind(ADDRESSES)
    pods = model.known_pods if model.known_pods >> destination & 1 else 0
    roles = [(DESTINATION, -1)] if outside >> destination & 1 else [("", ~outside), (SOURCE, outside)]
    for opens, allowing, denying, ports in (
        (True, new, old, new_ports - old_ports),
        (False, old, new, old_ports - new_ports),
    ):
        if ports:  # the Pod listens on these in one state only
            denying -= PeerMap.of(denying.peers, of_ports(ports))
        connected = evaluating.opening(denying)
        for connections, sources in (allowing - denying) & connected:
            yield Effect(opens, False, LAYER_7, connections), sources
        for role, peers in roles:
            for connections, sources in (allowing - connected).among(peers):
                for effect in _by_certainty(opens, connections, role):
                    yield effect, sources & ~pods
                    for each in _by_port(effect, old_ports | new_ports) if sources & pods else ():
                        yield each, sources & pods


def of_ports(ports: frozenset[Traffic]) -> ConnectionSet:
    return union(dimensions.traffic(*each) for each in ports)


@lru_cache(1024)
def _by_certainty(opens: bool, connections: ConnectionSet, outside: str) -> list[Effect]:
    """Separate the connections that change whatever is not known about the two ends."""
    chosen = {
        FAMILY,
        SERVICE,
        *TRAFFIC,
        *(each for key, each in dimensions.ADDRESSES.items() if key[0] == outside),
    }
    if outside == DESTINATION:
        chosen.add(DOMAIN_NAME)

    def is_unknown(dimension: Dimension) -> bool:
        return dimension not in chosen and not dimensions.is_request(dimension)

    certain = connections.for_all(is_unknown)
    if next(islice(connections.boxes(), MAX_CASES, None), None):
        rest = Effect(
            opens, False, OTHER_PEERS, connections.for_some(is_unknown) - certain, summary_of=connections
        )
    else:
        rest = Effect(opens, False, OTHER_PEERS, connections - certain)
    return [each for each in (Effect(opens, True, OTHER_PEERS, certain), rest) if each.connections]


@lru_cache(1024)
def _by_port(effect: Effect, ports: frozenset[Traffic]) -> list[Effect]:
    """Split an effect between Pods into one for each declared port, and one for all other traffic."""
    found = [
        effect._replace(scope="", connections=some, port=port)
        for port in ports
        if (some := effect.connections & dimensions.traffic(*port))
    ]
    listening = of_ports(ports)
    if effect.connections - listening:
        # "All other ports" becomes the same set for every destination, so that they share one group.
        rest = effect.connections | (effect.connections | listening).for_all(TRAFFIC.__contains__)
        found.append(effect._replace(scope=UNDECLARED_PORTS if ports else "", connections=rest))
    return found


def _own_pods(before: Model, after: Model, classes: int) -> list[Group]:
    found: dict[tuple[Effect, int], int] = defaultdict(int)
    for node in indexes(after.of_kind(NODE) & classes):
        old, new = (each.admitted(node, EGRESS).among(after.known_pods) for each in (before, after))
        for opens, changed in ((True, new - old), (False, old - new)):
            for connections, pods in changed:
                for effect in _by_certainty(opens, connections, ""):
                    found[effect._replace(own_pods=True), pods] |= 1 << node
    return [Group(effect, nodes, pods) for (effect, pods), nodes in found.items()]

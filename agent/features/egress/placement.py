"""Place Egress IPs on Nodes. The result is deterministic, so all agents agree without coordination.

Egresses are placed oldest first. An IP goes to its owner on the pool's hash ring or, if that Node is full, to
the next one (Antrea v2.7).

An Egress's IPs of one family are *siblings*. They skip each other's zones and Nodes where possible. Each has
a *home*, the Node that it would get if all Nodes were alive, so that a failover displaces no sibling.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

import msgspec

from agent.features.egress.ring import Ring

NO_NODE = "no Node available"
_MOST_REASONS = 3  # errors included in a message; further ones tend to be alike


class Claim(msgspec.Struct, frozen=True):
    """An Egress IP from a pool that needs a Node. ``ip`` is hashed as written, without normalization."""

    name: str  # ``Egress.key``
    ip: str
    pool: str
    created: str  # as the API server writes it, so that texts sort by age

    @property
    def group(self) -> tuple[str, str, bool]:
        """A key that siblings share, and that sorts the oldest Egress first."""
        return self.created, self.name.partition("/")[0], ":" in self.ip


class Placement(msgspec.Struct, frozen=True):
    """The Node chosen for an Egress IP. If there is none, ``node`` is empty and ``problem`` explains why."""

    node: str = ""
    problem: str = ""


@dataclass(frozen=True, slots=True)
class Topology:
    """The inputs for spreading siblings. They do not change when a Node fails."""

    zones: Mapping[str, str] = field(default_factory=dict)  # of the Nodes that have one
    rings: Mapping[str, Ring] = field(default_factory=dict)  # by pool, including dead Nodes


NO_TOPOLOGY = Topology()


class _Spreader:
    """Orders a ring's Nodes for an IP: other zones than its siblings', then other Nodes, then theirs."""

    def __init__(self, zones: Mapping[str, str]) -> None:
        self._zones = zones
        self._ring_zones: dict[Ring, set[str | None]] = {}

    def walk(self, ring: Ring, ip: str, siblings: list[str], home: str = "") -> Iterator[str]:
        if home:
            yield home
        if not siblings:
            yield from filter(home.__ne__, ring.walk(ip))
            return
        if ring not in self._ring_zones:
            self._ring_zones[ring] = set(map(self._zones.get, ring.members))
        in_zone = Counter(map(self._zones.get, siblings))
        fewest = min((in_zone[zone] for zone in self._ring_zones[ring]), default=0)
        postponed = []
        for name in filter(home.__ne__, ring.walk(ip)):
            if name in siblings or in_zone[self._zones.get(name)] > fewest:
                postponed.append(name)
            else:
                yield name
        yield from sorted(postponed, key=lambda name: (siblings.count(name), in_zone[self._zones.get(name)]))


def _groups(claims: Iterable[Claim]) -> list[list[Claim]]:
    groups = defaultdict(list)
    for claim in claims:
        groups[claim.group].append(claim)
    return [groups[key] for key in sorted(groups)]


def place(
    claims: Iterable[Claim],
    rings: Mapping[str, Ring],
    limit: Callable[[str], int],
    occupied: Callable[[str], str] = lambda ip: "",
    refused: Callable[[str, str], str] = lambda ip, node: "",
    topology: Topology = NO_TOPOLOGY,
) -> dict[str, Placement]:
    """Choose a Node for each claim, and return the results by the claim's name.

    ``rings`` is keyed by pool. ``limit`` returns a Node's maximum number of distinct IPs. ``occupied``
    returns why no Node may use an IP (``ReservedIPs.bars``), ``refused`` why one Node cannot.
    """
    claims, spreader = list(claims), _Spreader(topology.zones)
    groups = _groups(claims)
    homes: dict[str, Placement] = {}
    if topology.rings and len(groups) < len(claims):
        homes = place(claims, topology.rings, limit, occupied, refused, Topology(topology.zones))
    held: dict[str, set[str]] = defaultdict(set)  # the addresses of a node
    holders: dict[str, set[str]] = defaultdict(set)  # the nodes of an address: two pools may put it on two
    room = {ring: set(ring.members) for ring in set(rings.values())}  # members not found to be full

    def choose(claim: Claim, siblings: list[str], home: str) -> Placement:
        if (ring := rings.get(claim.pool)) is None:
            return Placement(problem=f"the ExternalIPPool {claim.pool} does not exist")
        if owner := occupied(claim.ip):
            return Placement(problem=f"the address {claim.ip} is {owner}")
        free, already, reasons = room[ring], holders[claim.ip], []
        if free or not already.isdisjoint(ring.members):
            for name in spreader.walk(ring, claim.ip, siblings, home):
                if why := refused(claim.ip, name):
                    reasons.append(f"{name}: {why.rstrip('.')}")
                elif name in already or len(held[name]) < limit(name):
                    already.add(name)
                    held[name].add(claim.ip)
                    return Placement(name)
                else:
                    free.discard(name)
        return Placement(problem="; ".join((NO_NODE, *reasons[:_MOST_REASONS])))

    def members(claim: Claim) -> Collection[str]:
        return rings[claim.pool].members if claim.pool in rings else ()

    def live_home(claim: Claim) -> str:
        return home.node if (home := homes.get(claim.name)) and home.node in members(claim) else ""

    places: dict[str, Placement] = {}
    for group in groups:
        siblings: list[str] = []
        # IPs that can stay at home choose first, then those with the fewest Nodes to choose from.
        for claim in sorted(group, key=lambda claim: (not live_home(claim), len(members(claim)))):
            places[claim.name] = choose(claim, siblings, live_home(claim) if len(group) > 1 else "")
            siblings += filter(None, [places[claim.name].node])
    return places


def needs_node(
    node: str,
    claims: Collection[Claim],
    rings: Mapping[str, Ring],
    limit: Callable[[str], int],
    occupied: Callable[[str], str],
    refused: Callable[[str, str], str],
    topology: Topology = NO_TOPOLOGY,
) -> bool:
    """Return whether an Egress IP that has a Node now would have none without ``node``."""
    others = {name: ring.changed(ring.members - {node}) for name, ring in rings.items()}
    now, then = (place(claims, each, limit, occupied, refused, topology) for each in (rings, others))
    return any(now[name].node and not then[name].node for name in now)


def choose_standbys(
    claims: Collection[Claim],
    places: Mapping[str, Placement],
    rings: Mapping[str, Ring],
    limit: Callable[[str], int],
    refused: Callable[[str, str], str] = lambda ip, node: "",
    topology: Topology = NO_TOPOLOGY,
) -> dict[str, str]:
    """Return, for each claim, the next Node with room, which is expected to get the IP if its owner fails."""
    held = Counter(node for node, _ in {(places[claim.name].node, claim.ip) for claim in claims})
    room = {ring: {name for name in ring.members if held[name] < limit(name)} for ring in set(rings.values())}
    standbys, spreader = {}, _Spreader(topology.zones)
    for group in _groups(claims):
        for claim in group:
            if (owner := places[claim.name].node) and (free := room[rings[claim.pool]]):
                siblings = [node for each in group if (node := places[each.name].node) not in ("", owner)]
                for name in spreader.walk(rings[claim.pool], claim.ip, siblings):
                    if name != owner and name in free and not refused(claim.ip, name):
                        standbys[claim.name] = name
                        break
    return standbys

"""Place Egress IPs on Nodes. The result is deterministic, so all agents agree without coordination.

Egresses are placed oldest first. An IP goes to its owner on the pool's hash ring or, if that Node is full, to
the next one (Antrea v2.7).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping

import msgspec

from agent.features.egress.ring import Ring

NO_NODE = "no Node available"
_MOST_REASONS = 3  # errors included in a message; further ones tend to be alike


class Claim(msgspec.Struct, frozen=True):
    """An Egress IP from a pool that needs a Node. ``ip`` is hashed as written, without normalization."""

    name: str
    ip: str
    pool: str
    created: str  # as the API server writes it, so that texts sort by age


class Placement(msgspec.Struct, frozen=True):
    """The Node chosen for an Egress IP. If there is none, ``node`` is empty and ``problem`` explains why."""

    node: str = ""
    problem: str = ""


def place(
    claims: Iterable[Claim],
    rings: Mapping[str, Ring],
    limit: Callable[[str], int],
    occupied: Callable[[str], str] = lambda ip: "",
    refused: Callable[[str, str], str] = lambda ip, node: "",
) -> dict[str, Placement]:
    """Choose a Node for each claim, and return the results by Egress name.

    ``rings`` is keyed by pool. ``limit`` returns a Node's maximum number of distinct IPs. ``occupied``
    returns why no Node may use an IP (``ReservedIPs.bars``), ``refused`` why one Node cannot.
    """
    places: dict[str, Placement] = {}
    held: dict[str, set[str]] = {}  # the addresses of a node
    holders: dict[str, set[str]] = {}  # the nodes of an address: two pools may put it on two
    room: dict[Ring, set[str]] = {}  # the members that have not been found to be full
    for claim in sorted(claims, key=lambda claim: (claim.created, claim.name)):
        ring = rings.get(claim.pool)
        if ring is None:
            places[claim.name] = Placement(problem=f"the ExternalIPPool {claim.pool} does not exist")
            continue
        if owner := occupied(claim.ip):
            places[claim.name] = Placement(problem=f"the address {claim.ip} is {owner}")
            continue
        free = room.setdefault(ring, set(ring.members))
        already = holders.setdefault(claim.ip, set())
        chosen, reasons = "", []
        for name in ring.walk(claim.ip) if free or not already.isdisjoint(ring.members) else ():
            if why := refused(claim.ip, name):
                reasons.append(f"{name}: {why.rstrip('.')}")
                continue
            if name in already:
                chosen = name
                break
            if name in free:
                if len(held.setdefault(name, set())) < limit(name):
                    chosen = name
                    break
                free.discard(name)
        if chosen:
            already.add(chosen)
            held.setdefault(chosen, set()).add(claim.ip)
        places[claim.name] = Placement(
            chosen, "" if chosen else "; ".join((NO_NODE, *reasons[:_MOST_REASONS]))
        )
    return places


def needs_node(
    node: str,
    claims: Collection[Claim],
    rings: Mapping[str, Ring],
    limit: Callable[[str], int],
    occupied: Callable[[str], str],
    refused: Callable[[str, str], str],
) -> bool:
    """Return whether an Egress IP that has a Node now would have none without ``node``."""
    others = {name: ring.changed(ring.members - {node}) for name, ring in rings.items()}
    now, then = (place(claims, each, limit, occupied, refused) for each in (rings, others))
    return any(now[name].node and not then[name].node for name in now)


def choose_standbys(
    claims: Collection[Claim],
    places: Mapping[str, Placement],
    rings: Mapping[str, Ring],
    limit: Callable[[str], int],
    refused: Callable[[str, str], str] = lambda ip, node: "",
) -> dict[str, str]:
    """Return, by Egress name, the next Node with room, which is expected to get the IP if its owner fails."""
    held = Counter(node for node, _ in {(places[claim.name].node, claim.ip) for claim in claims})
    room = {ring: {name for name in ring.members if held[name] < limit(name)} for ring in set(rings.values())}
    standbys = {}
    for claim in claims:
        if (owner := places[claim.name].node) and (free := room[rings[claim.pool]]):
            for name in rings[claim.pool].walk(claim.ip):
                if name != owner and name in free and not refused(claim.ip, name):
                    standbys[claim.name] = name
                    break
    return standbys

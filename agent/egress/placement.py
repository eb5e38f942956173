"""Which node gets which Egress IP. Every agent computes it from the same objects, so nobody has to be asked.

The oldest Egress chooses first. Its address belongs to the node that the ring of its pool says, or, where
that has as many as it may have, to the next one on the ring (Antrea v2.7). Pure.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

import msgspec

from agent.egress.ring import Ring

NO_NODE = "no Node available"
_MOST_REASONS = 3  # that are told: with many nodes they are alike


class Claim(msgspec.Struct, frozen=True):
    """An Egress whose address is of a pool. The address counts as it is written, also on the ring."""

    name: str
    ip: str
    pool: str
    created: str  # as the API server writes it, so that texts sort by age


class Place(msgspec.Struct, frozen=True):
    """``node`` is empty where there is none, and ``problem`` says why."""

    node: str = ""
    problem: str = ""


def place(
    claims: Iterable[Claim],
    rings: Mapping[str, Ring],
    limit: Callable[[str], int],
    occupied: Callable[[str], str] = lambda ip: "",
    refused: Callable[[str, str], str] = lambda ip, node: "",
) -> dict[str, Place]:
    """By the Egress's name. ``rings`` are those of the pools, ``limit`` says how many addresses a node may
    have; one that several Egresses share counts once. ``occupied`` says what an address is that no node may
    take (``Occupied.bars``), ``refused`` why a certain node cannot (``Refused.by``)."""
    places: dict[str, Place] = {}
    held: dict[str, set[str]] = {}  # the addresses of a node
    holders: dict[str, set[str]] = {}  # the nodes of an address: two pools may put it on two
    room: dict[Ring, set[str]] = {}  # the members that have not been found to be full
    for claim in sorted(claims, key=lambda claim: (claim.created, claim.name)):
        ring = rings.get(claim.pool)
        if ring is None:
            places[claim.name] = Place(problem=f"the ExternalIPPool {claim.pool} does not exist")
            continue
        if owner := occupied(claim.ip):
            places[claim.name] = Place(problem=f"the address {claim.ip} is {owner}")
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
        places[claim.name] = Place(chosen, "" if chosen else "; ".join((NO_NODE, *reasons[:_MOST_REASONS])))
    return places

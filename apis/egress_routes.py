"""Decide which of a Pod's Egresses applies to each destination. Agents and the controller share these rules.

The Egress with the longest matching destination prefix wins; one without destinations counts as /0. Among
equals, the oldest wins. An Egress without a usable address is skipped, unless it has ``strictEnforcement``.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_network
from typing import Final, NamedTuple

from apis.addresses import IPAddress, IPNetwork, parse_cidr
from apis.antrea.egresses import EgressSpec

EVERYWHERE: Final = {4: ip_network("0.0.0.0/0"), 6: ip_network("::/0")}


class Destination(NamedTuple):
    cidr: IPNetwork
    exceptions: frozenset[IPNetwork] = frozenset()


ALL_DESTINATIONS: Final = tuple(map(Destination, EVERYWHERE.values()))


class Candidate(NamedTuple):
    """An Egress that selects a Pod, described for one IP family."""

    name: str
    destinations: tuple[Destination, ...]
    strict: bool
    has_address: bool  # also true while the Egress has no IP at all, because its family is unknown
    usable: bool  # one of its addresses is on a Node, or has no pool and the Egress is not strict


def parse_destinations(spec: EgressSpec) -> tuple[Destination, ...]:
    """Return the destinations to which an Egress applies. Raises AddressError."""
    if not spec.destinations:
        return ALL_DESTINATIONS
    return tuple(
        Destination(
            parse_cidr(block.cidr).network,
            frozenset(parse_cidr(text).network for text in block.except_ or ()),
        )
        for block in spec.destinations
    )


def ranked_routes(
    candidates: Iterable[Candidate], version: int
) -> Iterator[tuple[Sequence[IPNetwork], Iterator[tuple[str, IPNetwork]]]]:
    """Yield each prefix, last in a list of those that enclose it, and the destinations that match it.

    The destinations come with the names of their Egresses, the winner first.
    ``candidates`` are ordered oldest first. A strict Egress of only the other family loses ties,
    so that a Pod can have one Egress for each family.
    """
    claims: dict[IPNetwork, list[tuple[str, frozenset[IPNetwork]]]] = {}
    for candidate in sorted(candidates, key=lambda each: not each.has_address):
        for cidr, exceptions in candidate.destinations if candidate.usable or candidate.strict else ():
            if cidr.version == version:
                claims.setdefault(cidr, []).append((candidate.name, exceptions))
                for exception in exceptions:
                    claims.setdefault(exception, [])

    def ranked(nested: Sequence[IPNetwork]) -> Iterator[tuple[str, IPNetwork]]:
        for cidr in reversed(nested):
            for name, exceptions in claims[cidr]:
                if not exceptions or exceptions.isdisjoint(nested):
                    yield name, cidr

    nested: list[IPNetwork] = []
    prefixes = (prefix for prefix in claims if prefix.version == version)
    for prefix in sorted(prefixes, key=lambda each: (int(each.network_address), each.prefixlen)):
        nested = [*(each for each in nested if prefix.network_address in each), prefix]
        yield nested, ranked(nested)


def routing_table(candidates: Iterable[Candidate], version: int) -> dict[IPNetwork, str]:
    """Return the name of the winning Egress for each prefix, or "" where none applies. See ``lookup``."""
    return {nested[-1]: next(ranked, ("",))[0] for nested, ranked in ranked_routes(candidates, version)}


def lookup(table: Mapping[IPNetwork, str], destination: IPAddress) -> str:
    """Return the Egress of the longest prefix that contains the destination, or ""."""
    matches = ((prefix.prefixlen, name) for prefix, name in table.items() if destination in prefix)
    return max(matches, default=(0, ""))[1]

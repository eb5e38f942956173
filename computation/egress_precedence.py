"""Find where one Egress overrules another, by the rules of apis.egress_routes.

The result does not depend on which Nodes hold the addresses, so a failover does not change it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from apis.addresses import IPNetwork, parse_ip
from apis.antrea.egresses import Address, Egress, EgressStatus
from apis.egress_routes import Candidate, Destination, parse_destinations, ranked_routes

MAX_LOSSES: Final = 10  # of each kind, for one Egress in one set of Egresses and one family


class Claim(NamedTuple):
    """The properties of an Egress that decide its precedence. Claims sort oldest first."""

    created: str
    name: str
    destinations: tuple[Destination, ...]
    strict: bool
    families: frozenset[int]  # the IP versions of its addresses
    sticky: bool = False  # has no effect; programs that were written for a release unpack it

    @classmethod
    def of(cls, egress: Egress) -> Claim:
        """Raises ValueError for a malformed address or destination."""
        meta, spec = egress.metadata, egress.spec
        return cls(
            meta.creation_timestamp,
            meta.name,
            parse_destinations(spec),
            spec.strict_enforcement,
            frozenset(parse_ip(each.ip).version for each in granted_addresses(egress)),
        )

    def candidate(self, version: int, usable: bool = True) -> Candidate:
        has_address = version in self.families
        return Candidate(
            self.name,
            self.destinations,
            self.strict,
            has_address or not self.families,
            has_address and usable,
        )


class Loss(NamedTuple):
    """A destination of the Egress ``winner`` that takes traffic from another Egress."""

    winner: str
    cidr: str
    by_age: bool  # both have this destination; otherwise the winner's is more specific


def granted_addresses(egress: Egress) -> list[Address]:
    """Return the addresses that have an IP which the controller has not refused."""
    status = egress.status or EgressStatus()
    return [each for each in egress.spec.addresses if each.ip and not status.is_refused(each)]


def find_losses(claims: Iterable[Claim]) -> dict[str, set[Loss]]:
    """Return the losses of each overruled Egress, among Egresses that select the same Pod.

    An Egress loses nothing in a family of which it has no address.
    """
    by_age = sorted(claims)
    found: dict[str, set[Loss]] = {}
    for version in (4, 6):
        candidates = [each.candidate(version) for each in by_age]
        addressed = {each.name for each in by_age if version in each.families}
        kinds: dict[tuple[str, bool], set[Loss]] = {}
        for winner, matches in _contests(candidates, version):
            best = matches.pop(winner)
            for name in addressed.intersection(matches):
                tie = matches[name].prefixlen == best.prefixlen
                if len(losses := kinds.setdefault((name, tie), set())) < MAX_LOSSES:
                    losses.add(Loss(winner, str(best), tie))
        for (name, _), losses in kinds.items():
            found.setdefault(name, set()).update(losses)
    return found


def _contests(candidates: list[Candidate], version: int) -> Iterator[tuple[str, dict[str, IPNetwork]]]:
    """Yield the winner of each route that some address uses, and each Egress's longest match for it."""
    routes = list(ranked_routes(candidates, version))
    uncovered: dict[IPNetwork, int] = {}  # the number of addresses outside a prefix's nested prefixes
    for (*enclosing, prefix), _ in routes:
        uncovered[prefix] = prefix.num_addresses
        if enclosing:
            uncovered[enclosing[-1]] -= prefix.num_addresses
    for nested, ranked in routes:
        if uncovered[nested[-1]] and (matches := list(ranked)):
            yield matches[0][0], dict(reversed(matches))

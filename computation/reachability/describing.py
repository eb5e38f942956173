"""Write sets of connections as text."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from functools import lru_cache
from ipaddress import IPv4Address, summarize_address_range
from itertools import islice, product
from typing import Final, NamedTuple

from apis.naming import SERVICE_ACCOUNT_LABEL
from computation.reachability import dimensions
from computation.reachability.dimensions import (
    ADDRESSES,
    DESTINATION,
    DOMAIN_NAME,
    EXACT_START,
    FAMILIES,
    FAMILY,
    GROUP,
    PATTERN,
    PREFIX_START,
    PROTOCOL,
    PROTOCOLS,
    REQUEST,
    SOURCE_PORT,
    TRAFFIC,
)
from computation.reachability.ends import Address
from computation.reachability.sets import (
    ALL,
    NONE,
    Box,
    ConnectionSet,
    Dimension,
    Range,
    TooComplex,
    of_box,
    union,
)

ANY_TRAFFIC: Final = "any port"
MAX_BOXES: Final = 100_000
_VERSIONS: Final = {dimension: version for (_, version), dimension in ADDRESSES.items()}
_BY_TITLE: Final = {each.title: each for each in TRAFFIC}


class Part(NamedTuple):
    """A part of a set that one line can describe: some protocols and ports, if a condition holds.

    ``outside`` lists the address ranges or domain names of the end that is outside the cluster.
    """

    outside: tuple[str, ...]
    traffic: ConnectionSet
    condition: str
    versions: tuple[int, ...]
    connections: ConnectionSet


@lru_cache(256)
def parts(connections: ConnectionSet, outside: str = "") -> list[Part]:
    """Split a set into parts. ``outside`` is the role, if any, that all other addresses have in it."""
    found: dict[tuple[ConnectionSet, str, tuple[str, ...]], Part] = {}
    for version, family in FAMILIES.items():
        by_condition: dict[tuple[tuple[Dimension, tuple[Range, ...]], ...], list[ConnectionSet]] = {}
        for count, box in enumerate((connections & family).boxes()):
            if count > MAX_BOXES:
                raise TooComplex(f"the connections between two Pods fall into more than {MAX_BOXES:,} cases")
            traffic = of_box({each: box.pop(each) for each in TRAFFIC if each in box})
            by_condition.setdefault(tuple(box.items()), []).append(traffic)
        for items, some in by_condition.items():
            box, traffic = dict(items), union(some)
            whole = of_box(box) & traffic
            del box[FAMILY]
            domains = _take_domains(box) if outside == DESTINATION else ()
            names = domains or (_take_addresses(box, ADDRESSES[outside, version]) if outside else ())
            key = traffic, condition_text(box), domains
            known = found.get(key, Part((), traffic, key[1], (), NONE))
            found[key] = known._replace(
                outside=tuple(dict.fromkeys(known.outside + names)),
                versions=tuple(sorted({*known.versions, version})),
                connections=known.connections | whole,
            )
    return list(found.values())


def text(connections: ConnectionSet, outside: str = "") -> str:
    """Describe a set in one phrase, such as ``TCP 80, UDP 53`` or ``TCP 443 to 192.0.2.0/24``."""
    phrases = []
    for each in parts(connections, outside):
        ends = f" {'to' if outside == DESTINATION else 'from'} {', '.join(each.outside)}" if outside else ""
        phrases.append(short_traffic_text(each.traffic) + ends + (each.condition and f" if {each.condition}"))
    return "; ".join(phrases)


def example(connections: ConnectionSet) -> ConnectionSet:
    """Narrow a nonempty set to one IP family, protocol and port, and to one value of each number in it."""
    for usual in (dimensions.traffic("TCP", 80), dimensions.traffic("TCP"), dimensions.TRANSPORT):
        connections = connections & usual or connections
    if SOURCE_PORT in next(connections.boxes()):
        connections = connections & dimensions.FROM_CLIENT_PORTS or connections
    box = next(connections.boxes())
    for dimension in (FAMILY, PROTOCOL):
        box.setdefault(dimension, ((0, 1),))
    for dimension, ((first, beyond), *_) in box.items():
        if isinstance(first, int):
            first += dimension in _VERSIONS and beyond - first > 1  # the first address names the network
            box[dimension] = ((first, first + 1),)
    return of_box(box)


# --- protocols and ports ---


@lru_cache(256)
def traffic_text(traffic: ConnectionSet) -> str:
    """List protocols and ports, as in ``TCP 80-90, UDP 53 from 1024-2047, ICMP type 8 code 0``."""
    if traffic is ALL:
        return ANY_TRAFFIC
    found = []
    for number, protocol in enumerate(PROTOCOLS):
        for box in (traffic & PROTOCOL.equal(number)).boxes():
            del box[PROTOCOL]
            for ranges in product(*box.values()):
                words = (
                    f"{each.title} {_numbers(each, *one)}".strip()
                    for each, one in zip(box, ranges, strict=True)
                )
                found.append((number, ranges, " ".join([protocol, *words])))
    return ", ".join(each[2] for each in sorted(found))


def short_traffic_text(traffic: ConnectionSet) -> str:
    """List protocols and ports, or those that are missing if that is shorter."""
    return min(traffic_text(traffic), f"{ANY_TRAFFIC} except {traffic_text(ALL - traffic)}", key=len)


@lru_cache(256)
def parse_traffic(listed: str) -> ConnectionSet:
    """Return the set that `traffic_text` has described."""
    return ALL if listed == ANY_TRAFFIC else union(map(_parse_entry, listed.split(", ")))


def _parse_entry(entry: str) -> ConnectionSet:
    found = dimensions.traffic(entry if entry in PROTOCOLS else entry.split()[0])
    for title, first, last in re.findall(r" (?:([a-z]+) )?([\d.]+)(?:-([\d.]+))?", entry):
        low, high = (int(IPv4Address(each) if "." in each else each) for each in (first, last or first))
        found &= _BY_TITLE[title].between(low, high + 1)
    return found


def _numbers(dimension: Dimension, first: int, beyond: int) -> str:
    return "-".join(
        str(IPv4Address(each) if dimension == GROUP else each) for each in sorted({first, beyond - 1})
    )


# --- addresses, names and other conditions ---


def is_location(dimension: Dimension) -> bool:
    return dimension in _VERSIONS or dimension == DOMAIN_NAME


def _take_addresses(box: Box, dimension: Dimension) -> tuple[str, ...]:
    return tuple(_addresses(dimension, box.pop(dimension, ((0, dimension.beyond),))))


def _addresses(dimension: Dimension, ranges: Sequence[Range]) -> Iterator[str]:
    """Yield each range as a CIDR if it is one, and otherwise as its first and last address."""
    for first, beyond in ranges:
        low, high = (Address(_VERSIONS[dimension], each).ip for each in (first, beyond - 1))
        networks = list(islice(summarize_address_range(low, high), 2))
        yield str(networks[0]) if len(networks) == 1 else f"{low}-{high}"


def _take_domains(box: Box) -> tuple[str, ...]:
    """Return the domain names that the box is limited to, and remove them unless they have exceptions."""
    if DOMAIN_NAME not in box or not box[DOMAIN_NAME][0][0]:
        return ()
    included, excluded = _strings(DOMAIN_NAME, box[DOMAIN_NAME])
    if not excluded:
        del box[DOMAIN_NAME]
    return tuple(included)


def _strings(dimension: Dimension, ranges: Sequence[Range]) -> tuple[list[str], list[str]]:
    """Return the values and patterns at which the ranges begin, and those at which they are interrupted."""

    def values(cuts: Sequence[str]) -> list[str]:
        found = (
            cut[:-1] + "*" * (cut[-1] == PREFIX_START)
            for cut in cuts
            if cut.endswith((EXACT_START, PREFIX_START))
        )
        return sorted(each[::-1] if dimension == DOMAIN_NAME else each for each in found)

    firsts, ends = zip(*ranges, strict=True)
    return values(firsts), values(ends)


def condition_text(box: Box) -> str:
    return " and ".join(_clause(*each) for each in box.items())


def _clause(dimension: Dimension, ranges: Sequence[Range]) -> str:
    if dimension in _VERSIONS:
        others = next((ALL - dimension.within(ranges)).boxes())[dimension]
        verb, listed = ("is not", others) if len(others) < len(ranges) else ("is", ranges)
        return f"the {dimension.key}'s address {verb} in {', '.join(_addresses(dimension, listed))}"
    if dimension.rank in (PATTERN.rank, REQUEST.rank):
        return f"the {dimension.title} {'matches' if ranges[0][0] else 'does not match'} {dimension.key}"
    subject = f"the {dimension.title} {dimension.key}".strip().replace(
        f"label {SERVICE_ACCOUNT_LABEL}", "ServiceAccount"
    )
    included, excluded = (
        " or ".join("set" if each == "*" else each for each in some) for some in _strings(dimension, ranges)
    )
    if not ranges[0][0]:
        return f"{subject} is not {excluded}" + (included and f" unless it is {included}")
    return f"{subject} is {included}" + (excluded and f" but not {excluded}")

"""The properties by which policies tell connections between two endpoints apart, and sets built from them."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Final

from apis.labels import DOES_NOT_EXIST, EXISTS, Requirement
from computation.reachability.rules import INGRESS, Block, Net, Port, Rule
from computation.reachability.sets import ALL, NONE, ConnectionSet, Dimension, Range, union

SOURCE: Final = "source"
DESTINATION: Final = "destination"
PROTOCOLS: Final = ("TCP", "UDP", "SCTP", "ICMP", "IGMP", "other protocols")
CLIENT_PORTS: Final = (1024, 65535)  # the usual range of client source ports

# In a dimension of strings, these suffixes mark where a range begins and ends: that of all strings with a
# prefix, or that of one string. Domain names are reversed, so that *.example.com is a prefix.
PREFIX_START, EXACT_START, EXACT_END, PREFIX_END = "\x00", "\x01", "\x02", "\U0010fffe"
_STRINGS: Final = ("", "\U0010ffff")  # "" stands for no value

# Dimensions that exist many times come last, which keeps the sets small.
FAMILY: Final = Dimension(0, "IP family", 0, 2)
DOMAIN_NAME: Final = Dimension(1, "domain name", *_STRINGS)
SERVICE: Final = Dimension(2, "Service", *_STRINGS)
ADDRESSES: Final = {
    (role, version): Dimension(3, "address", 0, 1 << bits, role)
    for role in (SOURCE, DESTINATION)
    for version, bits in ((4, 32), (6, 128))
}
PORT_NAME: Final = Dimension(4, "port's name", *_STRINGS)  # on a Pod whose manifest is not known
PROTOCOL: Final = Dimension(5, "protocol", 0, len(PROTOCOLS))
PORT: Final = Dimension(6, "", 1, 1 << 16)
SOURCE_PORT: Final = Dimension(7, "from", 1, 1 << 16)
MESSAGE_TYPE: Final = Dimension(8, "type", 0, 256)  # of ICMP or IGMP
MESSAGE_CODE: Final = Dimension(9, "code", 0, 256)
GROUP: Final = Dimension(10, "group", 0, 1 << 32)  # of IGMP
LABEL: Final = Dimension(11, "label", *_STRINGS)
PATTERN: Final = Dimension(12, "domain name", 0, 2)  # whether it matches a pattern with * in the middle
REQUEST: Final = Dimension(13, "request", 0, 2)  # whether it meets a layer 7 condition
TIE: Final = Dimension(14, "winner of the tie", *_STRINGS)  # among rules that share an OpenFlow priority

TRAFFIC: Final = (PROTOCOL, PORT, SOURCE_PORT, MESSAGE_TYPE, MESSAGE_CODE, GROUP)
FAMILIES: Final = {4: FAMILY.equal(0), 6: FAMILY.equal(1)}
TRANSPORT: Final = PROTOCOL.between(0, 3)  # the protocols that have ports
FROM_CLIENT_PORTS: Final = ALL - (TRANSPORT & SOURCE_PORT.between(1, CLIENT_PORTS[0]))


@lru_cache(1024)
def traffic(
    protocol: str | None = None, port: int | None = None, end_port: int | None = None
) -> ConnectionSet:
    """Return the connections with a protocol and a destination port or port range. None means any."""
    if protocol is None:
        return ALL
    found = PROTOCOL.equal(PROTOCOLS.index(protocol)) if protocol in PROTOCOLS else NONE
    return found if port is None else found & PORT.between(port, (end_port or port) + 1)


@lru_cache(1024)
def of_port(port: Port) -> ConnectionSet:
    """Return the connections that match an entry of a rule's ports, ignoring the name of a named port."""
    if isinstance(port.port, str):
        found = traffic(port.protocol) if port.protocol else TRANSPORT
    else:
        found = traffic(port.protocol, port.port, port.end_port)
    if port.source_ports:
        found &= SOURCE_PORT.between(port.source_ports[0], port.source_ports[1] + 1)
    for dimension, value in zip((MESSAGE_TYPE, MESSAGE_CODE, GROUP), port.message, strict=True):
        if value is not None:
            found &= dimension.equal(value)
    return found


def in_networks(role: str, networks: Iterable[Net]) -> ConnectionSet:
    """Return the connections whose source or destination has an address in any of the networks."""
    ranges: dict[int, list[Range]] = {}
    for version, first, last in networks:
        ranges.setdefault(version, []).append((first, last + 1))
    return union(FAMILIES[each] & ADDRESSES[role, each].within(some) for each, some in ranges.items())


def networks_of(block: Block) -> list[Net]:
    """Return the address ranges that remain of an IP block after its exceptions."""
    version, first, last = block.cidr
    found = []
    for each in sorted(block.excepts):
        if each.version == version:
            found.append(Net(version, first, min(each.first - 1, last)))
            first = max(first, each.last + 1)
    return [each for each in (*found, Net(version, first, last)) if each.first <= each.last]


def one_of(dimension: Dimension, values: Iterable[str]) -> ConnectionSet:
    """Return the connections that have any of the values in a dimension of strings."""
    return dimension.within((each + EXACT_START, each + EXACT_END) for each in values)


def unset(dimension: Dimension) -> ConnectionSet:
    """Return the connections that have no value in a dimension of strings."""
    return dimension.between("", PREFIX_START)


def to_domain(pattern: str) -> ConnectionSet:
    """Return the connections to a domain name, which may have wildcards."""
    head, star, suffix = pattern.rpartition("*")
    if not star:
        return one_of(DOMAIN_NAME, [pattern[::-1]])
    found = DOMAIN_NAME.between(suffix[::-1] + PREFIX_START, suffix[::-1] + PREFIX_END)
    return found & PATTERN._replace(key=pattern).equal(1) if head.strip("*") else found


def with_label(owner: str, requirement: Requirement) -> ConnectionSet:
    """Return the connections where an unknown label of ``owner``, such as "source", meets a requirement."""
    dimension = LABEL._replace(title=f"{owner}'s label", key=requirement.key)
    if requirement.operator in (EXISTS, DOES_NOT_EXIST):
        return ALL - unset(dimension) if requirement.operator == EXISTS else unset(dimension)
    found = one_of(dimension, requirement.values)
    return ALL - found if requirement.positive_values is None else found


def with_request(conditions: Iterable[str]) -> ConnectionSet:
    """Return the TCP connections that meet any of some layer 7 conditions, which are compared as text."""
    return traffic("TCP") & union(REQUEST._replace(key=each).equal(1) for each in conditions)


def is_label(dimension: Dimension) -> bool:
    return dimension.rank == LABEL.rank


def is_request(dimension: Dimension) -> bool:
    return dimension.rank == REQUEST.rank


def tie_of(rule: Rule) -> Dimension:
    """Return the dimension for ties at a rule's place. It names no policy, so that snapshots share it."""
    section, priority = "ingress" if rule.direction == INGRESS else "egress", str(float(rule.priority))
    place = f"{section}[{rule.position}] with priority {priority.removesuffix('.0')} in tier {rule.tier}"
    return TIE._replace(key=f"between the rules {place}")


def is_tie(dimension: Dimension) -> bool:
    return dimension.rank == TIE.rank


def ties(connections: ConnectionSet) -> set[Dimension]:
    """Return the ties on which a set depends."""
    seen, pending = {connections}, [connections]
    while pending:
        new = set(pending.pop().parts) - seen
        seen |= new
        pending += new
    return {each.dimension for each in seen if is_tie(each.dimension)}


@lru_cache(1024)
def without_requests(connections: ConnectionSet) -> ConnectionSet:
    return connections.for_some(is_request)

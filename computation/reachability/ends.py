"""The endpoints of connections, and which of them a rule matches.

A set of endpoints is an integer with one bit for each. A match may be uncertain, because an address or port
is not given or a domain name may resolve to any address. So a `Match` has a certain and a possible set.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import IPv4Address, IPv6Address
from typing import Final, NamedTuple

from apis.addresses import is_ipv4
from apis.wildcards import Wildcard
from computation.reachability.dimensions import SOURCE
from computation.reachability.rules import Block, Net, Port, Rule
from computation.reachability.sets import ConnectionSet

CLIENT_PORTS: Final = (1024, 65535)  # the usual range of client source ports


class Match(NamedTuple):
    """The endpoints that certainly match a rule and those that may, as bit sets. ``possible`` includes
    ``sure``.
    """

    sure: int
    possible: int

    def __and__(self, other: Match) -> Match:
        return Match(self.sure & other.sure, self.possible & other.possible)

    def __or__(self, other: Match) -> Match:
        return Match(self.sure | other.sure, self.possible | other.possible)


NO_MATCH: Final = Match(0, 0)


class Address(NamedTuple):
    """An IP address as a number. 0 stands for an unknown address of the family."""

    version: int
    number: int

    @classmethod
    def of(cls, address: bytes) -> Address:
        return cls(4, int.from_bytes(address[-4:])) if is_ipv4(address) else cls(6, int.from_bytes(address))

    @property
    def ip(self) -> IPv4Address | IPv6Address:
        return IPv4Address(self.number) if self.version == 4 else IPv6Address(self.number)


UNKNOWN: Final = (Address(4, 0), Address(6, 0))


class NamedPort(NamedTuple):
    name: str
    protocol: str
    number: int


class PossibleGroup(NamedTuple):
    """A group that an endpoint is in if its unknown labels meet a condition."""

    name: str
    as_source: ConnectionSet
    as_destination: ConnectionSet

    def condition(self, role: str) -> ConnectionSet:
        return self.as_source if role == SOURCE else self.as_destination


class End(NamedTuple):
    """The source or destination of a connection.

    ``targets`` and ``groups`` name its applied-to groups and address groups. Packets use any one of its
    ``addresses``. ``name`` and ``service`` are the domain name and the Service that the client connects to.
    """

    targets: frozenset[str] = frozenset()
    groups: frozenset[str] = frozenset()
    addresses: tuple[Address, ...] = UNKNOWN
    ports: tuple[NamedPort, ...] = ()
    inside: bool = False  # whether it is in the cluster
    name: str = ""
    service: tuple[str, str] | None = None
    identity: int | None = 0  # the label identity of a source in another cluster; None if it is not given
    unknown_ports: bool = False  # whether any of its ports may have any name
    possible_targets: tuple[PossibleGroup, ...] = ()
    possible_groups: tuple[PossibleGroup, ...] = ()
    possible_services: frozenset[tuple[str, str]] = frozenset()  # that clients may reach it through


class Traffic(NamedTuple):
    """A protocol and destination port. None means unspecified."""

    protocol: str | None = None
    port: int | None = None


class Ends:
    """A list of endpoints to match rules against, with caches for repeated matches."""

    def __init__(self, ends: Sequence[End]) -> None:
        self.ends = ends
        self.all_bits: int = (1 << len(ends)) - 1
        self._groups: dict[str, int] = {}
        self._numbers: dict[tuple[str, str], dict[int, int]] = {}  # bit sets by port name, protocol, number
        self._blocks: dict[Block, Match] = {}
        self._names: dict[str, Match] = {}
        for bit, end in self._bits():
            for group in end.groups:
                self._groups[group] = self._groups.get(group, 0) | bit
            for name, protocol, number in reversed(end.ports):  # for duplicate names, the first wins
                numbers = self._numbers.setdefault((name, protocol), {})
                for other in numbers:
                    numbers[other] &= ~bit
                numbers[number] = numbers.get(number, 0) | bit

    def _bits(self) -> Iterable[tuple[int, End]]:
        return ((1 << place, end) for place, end in enumerate(self.ends))

    def all(self, match: bool | None) -> Match:
        """Return a match in which every endpoint matches (True), does not (False) or may match (None)."""
        return Match(self.all_bits if match else 0, self.all_bits if match is not False else 0)

    # --- matching a rule's peers ---

    def selected(self, rule: Rule) -> int:
        """Return the endpoints that are in the rule's address groups."""
        found = 0
        for group in rule.groups:
            found |= self._groups.get(group, 0)
        return found

    def located(self, rule: Rule) -> Match:
        """Return the endpoints that the rule matches by IP block, domain name, Service or label identity."""
        found = NO_MATCH
        for block in rule.blocks:
            known = self._blocks.get(block)
            if known is None:
                known = self._blocks[block] = self._gather(
                    _in_block(block, end.addresses) for end in self.ends
                )
            found |= known
        for name in rule.names:
            known = self._names.get(name)
            if known is None:
                pattern = Wildcard(name)
                known = self._names[name] = self._gather(_has_name(pattern, name, end) for end in self.ends)
            found |= known
        if rule.identities:
            found |= self._gather(
                None if end.identity is None else end.identity in rule.identities for end in self.ends
            )
        if rule.services:
            found |= self._gather(end.service in rule.services for end in self.ends)
        return found

    def _gather(self, matches: Iterable[bool | None]) -> Match:
        sure = possible = 0
        for place, match in enumerate(matches):
            if match is not False:
                possible |= 1 << place
                if match:
                    sure |= 1 << place
        return Match(sure, possible)

    def named(self, port: Port, traffic: Traffic) -> Match:
        """Return the endpoints that resolve the rule's named port to the traffic's port."""
        found = 0
        for (name, protocol), numbers in self._numbers.items():
            if name == port.port and port.protocol in ("", protocol) and traffic.protocol in (None, protocol):
                for number, some in numbers.items():
                    if traffic.port in (None, number):
                        found |= some
        known = None not in traffic
        return Match(found if known else 0, found) & self.all(from_sources(port))


# --- matching one endpoint ---


def _in_block(block: Block, addresses: Sequence[Address]) -> bool | None:
    """Return whether the endpoint's address is in the IP block, or None if that is uncertain."""
    answers = {_of_block(block, address) for address in addresses}
    return answers.pop() if len(answers) == 1 else None if answers else False


def _of_block(block: Block, address: Address) -> bool | None:
    inside = _in_net(block.cidr, address)
    if inside is False:
        return False
    for each in block.excepts:
        left_out = _in_net(each, address)
        if left_out:
            return False
        if left_out is None:
            inside = None
    return inside


def _in_net(net: Net, address: Address) -> bool | None:
    if net.version != address.version:
        return False
    if not address.number:
        return True if net.is_everything else None
    return net.first <= address.number <= net.last


def _has_name(pattern: Wildcard, text: str, end: End) -> bool | None:
    """Return whether the endpoint matches an FQDN pattern, or None if that depends on DNS.

    Any external address may have the name. A Pod can have only a Service's name in the cluster's domain.
    """
    if end.name:
        return pattern.selects(end.name)
    return None if not end.inside or text.endswith((".local", ".svc", "*")) else False


def from_sources(port: Port) -> bool | None:
    """Return whether a client's source port is in the rule's range, or None if it may be."""
    if port.source_ports is None:
        return True
    first, last = port.source_ports
    if last < CLIENT_PORTS[0]:
        return False
    return True if first <= CLIENT_PORTS[0] and last >= CLIENT_PORTS[1] else None


def numbered(port: Port, traffic: Traffic) -> bool | None:
    """Return whether a numeric port entry matches the traffic, or None if that is unknown."""
    if traffic.protocol is None:
        return None
    if port.protocol != traffic.protocol:
        return False
    if port.narrowed:
        return None
    if port.port is not None:
        assert isinstance(port.port, int)
        if traffic.port is None:
            return None
        if not port.port <= traffic.port <= (port.end_port or port.port):
            return False
    return from_sources(port)

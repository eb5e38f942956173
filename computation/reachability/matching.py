"""Find the connections that a rule matches, for many peers at once."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import lru_cache, reduce
from operator import or_
from typing import Final

from apis.wildcards import Wildcard
from computation.reachability import dimensions
from computation.reachability.dimensions import DESTINATION, FAMILIES, PORT_NAME, SERVICE, SOURCE
from computation.reachability.ends import BoundedAddress, End
from computation.reachability.peermaps import EMPTY, PeerMap
from computation.reachability.rules import EGRESS, INGRESS, Block, Net, Port, Rule
from computation.reachability.sets import ALL, NONE, ConnectionSet, union

PEER_ROLE: Final = {INGRESS: SOURCE, EGRESS: DESTINATION}
SUBJECT_ROLE: Final = {INGRESS: DESTINATION, EGRESS: SOURCE}
_CLUSTER_NAMES: Final = (".local", ".svc", "*")  # a Pod can have only a Service's name
_IDENTITY: Final = dimensions.LABEL._replace(title="source's label identity")


def backend_group(service: tuple[str, str]) -> str:
    """Return the name of the group of endpoints that clients may reach through a Service."""
    return "Service {}/{}".format(*service)


def possible(end: End, role: str) -> ConnectionSet:
    """Return the connections that an endpoint can have, given its addresses."""
    versions = [each.version for each in end.addresses]
    if len(set(versions)) == len(versions):
        return union(FAMILIES[each] for each in versions)
    return dimensions.in_networks(role, (Net(v, n, n or 1 << 128) for v, n in end.addresses))


def applies(rule: Rule, subject: End) -> ConnectionSet:
    """Return the condition under which one of an endpoint's rules applies to it."""
    if not subject.possible_targets or not rule.targets.isdisjoint(subject.targets):
        return ALL
    role = SUBJECT_ROLE[rule.direction]
    return union(each.condition(role) for each in subject.possible_targets if each.name in rule.targets)


def _named_port(port: Port, end: End) -> ConnectionSet:
    """Return the connections to the port of an endpoint that has the entry's name."""
    if end.unknown_ports:
        return dimensions.of_port(port) & dimensions.one_of(PORT_NAME, [str(port.port)])
    # For duplicate names, the first wins.
    numbers = {each.protocol: each.number for each in reversed(end.ports) if each.name == port.port}
    return dimensions.of_port(port) & union(dimensions.traffic(*each) for each in numbers.items())


def _bits(indexes: Iterable[int]) -> int:
    return reduce(or_, (1 << index for index in indexes), 0)


class Peers:
    """An index of the endpoints that are the peers of one direction's rules.

    ``everything`` has all the connections that they can have. Matches may include others.
    """

    def __init__(self, ends: Sequence[End], direction: str) -> None:
        self._ends = ends
        self._role = PEER_ROLE[direction]
        self._groups: dict[str, list[int]] = defaultdict(list)
        self._group_bits: dict[str, int] = {}  # of large groups
        self._possible_groups: dict[str, list[tuple[ConnectionSet, int]]] = defaultdict(list)
        self._addresses: list[tuple[int, int, int]] = []  # version, address, endpoint
        # The endpoints with an unknown address or with several, by IP version and the ranges that contain it.
        self._unlocated: dict[tuple[int, tuple[Net, ...]], int] = defaultdict(int)
        self._blocks: dict[tuple[Block, ...], PeerMap] = {}
        self._selected = lru_cache(256)(self._in_groups)
        self._named_ports: dict[Port, PeerMap] = {}
        for index, end in enumerate(ends):
            for name in end.groups:
                self._groups[name].append(index)
            for each in end.possible_groups:
                self._possible_groups[each.name].append((each.condition(self._role), 1 << index))
            for address in end.addresses:
                version, number = address
                if number and sum(each.version == version for each in end.addresses) == 1:
                    self._addresses.append((version, number, index))
                else:
                    ranges = address.ranges if isinstance(address, BoundedAddress) else ()
                    self._unlocated[version, ranges] |= 1 << index
        self._addresses.sort()
        self._outside = _bits(index for index, end in enumerate(ends) if not (end.inside or end.name))
        self._inside = _bits(index for index, end in enumerate(ends) if end.inside and not end.name)
        self._special = [
            (1 << index, end)
            for index, end in enumerate(ends)
            if end.name or end.service or end.identity != 0
        ]
        self.everything = PeerMap((possible(end, self._role), 1 << index) for index, end in enumerate(ends))

    def match(self, rule: Rule, subject: End) -> PeerMap:
        """Return the connections of ``subject`` that match one of its rules.

        The destination resolves a named port. On egress that works only for selected Pods, not for IP blocks.
        """
        selected = self.selected(rule)
        found = selected | self.located(rule)
        if found and rule.ports:
            named = [port for port in rule.ports if isinstance(port.port, str)]
            ports = union(dimensions.of_port(port) for port in rule.ports if not isinstance(port.port, str))
            if rule.direction == INGRESS:
                found = found.where(union([ports, *(_named_port(port, subject) for port in named)]))
            else:
                found = reduce(or_, (selected & self.with_port(port) for port in named), found.where(ports))
        return found.where(applies(rule, subject))

    def selected(self, rule: Rule) -> PeerMap:
        """Return the connections with the members of the rule's address groups."""
        return self._selected(rule.groups)

    def located(self, rule: Rule) -> PeerMap:
        """Return the connections that a rule matches by IP block, domain name, Service or label identity."""
        found = self._in_blocks(rule.blocks) if rule.blocks else EMPTY
        if rule.names and self._outside:
            found |= PeerMap.of(self._outside, union(map(dimensions.to_domain, rule.names)))
        if names := [name for name in rule.names if name.endswith(_CLUSTER_NAMES)]:
            found |= PeerMap.of(self._inside, union(map(dimensions.to_domain, names)))
        for service in rule.services:
            if backends := self._in_groups([backend_group(service)]):
                found |= backends.where(dimensions.one_of(SERVICE, ["/".join(service)]))
        if rule.names or rule.services or rule.identities:
            found |= PeerMap((_by_name(rule, end), bit) for bit, end in self._special)
        return found

    def with_port(self, port: Port) -> PeerMap:
        """Return the connections to each peer's port that has the entry's name."""
        if port not in self._named_ports:
            self._named_ports[port] = PeerMap(
                (_named_port(port, end), 1 << index)
                for index, end in enumerate(self._ends)
                if end.unknown_ports or any(each.name == port.port for each in end.ports)
            )
        return self._named_ports[port]

    def _in_groups(self, names: Sequence[str]) -> PeerMap:
        found = PeerMap.of(reduce(or_, map(self._members, names), 0))
        for name in names if self._possible_groups else ():
            found |= PeerMap(self._possible_groups.get(name, ()))
        return found

    def _members(self, group: str) -> int:
        members = self._groups.get(group, ())
        if len(members) < 4:  # a bit set takes as much memory as its highest index
            return _bits(members)
        if group not in self._group_bits:
            self._group_bits[group] = _bits(members)
        return self._group_bits[group]

    def _in_blocks(self, blocks: tuple[Block, ...]) -> PeerMap:
        if blocks not in self._blocks:
            found = EMPTY
            networks = {each for block in blocks for each in dimensions.networks_of(block)}
            for version, family in FAMILIES.items():
                own = [each for each in networks if each.version == version]
                found |= PeerMap.of(_bits({index for each in own for index in self._within(each)}), family)
            for (version, ranges), peers in self._unlocated.items():
                listed, possible = (
                    dimensions.in_networks(self._role, (each for each in some if each.version == version))
                    for some in (networks, ranges)
                )
                if not possible or possible & listed:
                    found |= PeerMap.of(
                        peers, FAMILIES[version] if possible and possible <= listed else listed
                    )
            self._blocks[blocks] = found
        return self._blocks[blocks]

    def _within(self, network: Net) -> list[int]:
        version, first, last = network
        start = bisect_left(self._addresses, (version, first, 0))
        end = bisect_right(self._addresses, (version, last, len(self._ends)))
        return [index for _, _, index in self._addresses[start:end]]


def _by_name(rule: Rule, end: End) -> ConnectionSet:
    """Return the connections that a rule matches by the endpoint's domain name, Service or label identity."""
    if end.service in rule.services or end.identity in rule.identities:
        return ALL
    if end.name and any(Wildcard(each).selects(end.name) for each in rule.names):
        return ALL
    if end.identity is None and rule.identities:
        return dimensions.one_of(_IDENTITY, map(str, rule.identities))
    return NONE

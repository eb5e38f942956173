"""The endpoints of connections, as policies see them."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address
from typing import Final, NamedTuple

from apis.addresses import is_ipv4
from computation.reachability import dimensions
from computation.reachability.dimensions import CLIENT_PORTS, SOURCE
from computation.reachability.rules import Net, Port
from computation.reachability.sets import ConnectionSet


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


class BoundedAddress(Address):
    """An unknown address in one of some ranges."""

    ranges: tuple[Net, ...]

    @classmethod
    def within(cls, version: int, ranges: tuple[Net, ...]) -> BoundedAddress:
        address = cls(version, 0)
        address.ranges = ranges
        return address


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

    def within(self, ranges: tuple[Net, ...]) -> End:
        """Return the endpoint, with the knowledge that its unknown addresses are in some ranges."""
        addresses = (
            each if each.number else BoundedAddress.within(each.version, ranges) for each in self.addresses
        )
        return self._replace(addresses=tuple(addresses))


class Traffic(NamedTuple):
    """A protocol and destination port. None means unspecified."""

    protocol: str | None = None
    port: int | None = None

    @property
    def connections(self) -> ConnectionSet:
        """The connections that ordinary clients make with this protocol and port."""
        return dimensions.traffic(self.protocol, self.port or None) & dimensions.FROM_CLIENT_PORTS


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

"""Convert a rule's addresses, ofports and services into matches for its conjunction clauses."""

from __future__ import annotations

import functools
import ipaddress
from collections.abc import Callable, Iterable

from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.pipeline import fragments, port_ranges
from agent.datapath.pipeline import registers as r
from agent.net.model import Address, IdentityBlock, OFPort, ServiceName, ServicePort

_SERVICE_PROTOCOLS = {"TCP": f.PROTO_TCP, "UDP": f.PROTO_UDP, "SCTP": f.PROTO_SCTP}


Groups = Callable[[str, str], Iterable[int]]  # namespace and name of a Service → numbers of its groups


class AddressClause:
    """Builds the matches for a rule's sources or destinations."""

    def __init__(
        self,
        field4: f.Field,
        field6: f.Field,
        used: tuple[int, ...],
        *,
        source: bool,
        groups: Groups = lambda *_: (),
        state: bytes = b"",
    ) -> None:
        """Prepare the matches for the IP versions in ``used``. ``state`` is added to each IP
        address match.
        """
        self._used = used
        self._source = source
        self._groups = groups
        self._family = {version: m.ip(version) + state for version in (4, 6)}
        self._head4 = self._family[4] + field4.header
        self._head6 = self._family[6] + field6.header
        self._field4, self._field6 = field4, field6

    def matches(self, addresses: Iterable[Address]) -> list[bytes]:
        """Return a match for each address, skipping IP families that the Node does not use."""
        found: list[bytes] = []
        append = found.append
        head4 = self._head4 if 4 in self._used else None
        head6 = self._head6 if 6 in self._used else None
        for address in addresses:
            kind = type(address)
            if kind is ipaddress.IPv4Address:
                if head4 is not None:
                    append(head4 + int(address).to_bytes(4, "big"))  # type: ignore[arg-type]
            elif kind is OFPort:
                port = address.number  # type: ignore[union-attr]
                append(m.in_port(port) if self._source else _to_port(port))
            elif kind is ipaddress.IPv6Address:
                if head6 is not None:
                    append(head6 + int(address).to_bytes(16, "big"))  # type: ignore[arg-type]
            elif kind is ServiceName:
                found += [r.SERVICE_GROUP.match(number) for number in sorted(self._groups(*address))]  # type: ignore[misc]
            elif isinstance(address, IdentityBlock):
                append(m.masked(f.TUN_ID, address.value, address.mask))
            elif address.version in self._used:  # type: ignore[union-attr]
                append(self._network(address))  # type: ignore[arg-type]
        return found

    def _network(self, network: ipaddress.IPv4Network | ipaddress.IPv6Network) -> bytes:
        field = self._field4 if network.version == 4 else self._field6
        return self._family[network.version] + m.masked(
            field, int(network.network_address), int(network.netmask)
        )


@functools.lru_cache(maxsize=4096)
def _to_port(number: int) -> bytes:
    return r.TARGET_PORT.match(number)


@functools.lru_cache(maxsize=4096)
def service_matches(service: ServicePort, version: int) -> tuple[bytes, ...]:
    """Return the matches for one protocol and port entry of a rule, for one IP family.

    As upstream, an unknown protocol is treated as TCP.
    """
    protocol = (service.protocol or "").upper()
    if service.protocol is None:
        return (m.ip(version),)
    if protocol in ("ICMP", "ICMPV6"):
        return (m.match(m.icmp(service.icmp_type, service.icmp_code, version)),)
    if protocol == "IGMP":
        if version == 6:
            return ()
        igmp = m.protocol(f.PROTO_IGMP)
        return (igmp if service.group is None else m.match(igmp, m.nw_dst(service.group)),)
    number = _SERVICE_PROTOCOLS.get(protocol, f.PROTO_TCP)
    if service.src_port is None:
        return tuple(
            m.tp_dst(number, port, mask, version) for port, mask in _ports(service.port, service.end_port)
        )
    return tuple(
        m.match(
            m.tp_src(number, source, source_mask, version), m.tp_dst(number, target, target_mask, version)
        )
        for source, source_mask in _ports(service.src_port, service.src_end_port)
        for target, target_mask in _ports(service.port, service.end_port)
    )


@functools.lru_cache(maxsize=4096)
def fragment_matches(service: ServicePort, version: int) -> tuple[bytes, ...]:
    """Return the matches for IP fragments, which show no ports, of one rule port entry (see fragments.py)."""
    if (service.protocol or "").upper() != "UDP" or service.src_port is not None:
        return ()
    return tuple(
        fragments.match_destination_port(version, port, mask)
        for port, mask in _ports(service.port, service.end_port)
    )


def _ports(first: int | None, last: int | None) -> tuple[tuple[int, int], ...]:
    if first is None:
        return ((0, 0),)
    return tuple(port_ranges.split(first, first if last is None else last))

"""Build a capture's pcap-filter(7) expression, from parsed addresses and numbers only."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address

from agent.net.model import IPAddress
from apis.antrea.packetcaptures import PacketCaptureSpec

_IPV6_HEADER = 40  # bytes
_TCP_FLAGS, _ICMP_TYPE, _ICMP_CODE = 13, 0, 1  # offsets


def expression(spec: PacketCaptureSpec, source: IPAddress | None, destination: IPAddress | None) -> str:
    """Return the filter for a valid spec. None matches any address; at least one must be given."""
    packet, header = spec.packet, spec.packet.transport_header
    family, protocol = "ip6" if packet.version == 6 else "ip", packet.protocol_number()
    ports = header.tcp or header.udp

    def peer(side: str, ip: IPAddress | None, port: int | None) -> list[str]:
        # Rebuilding the address from its bytes removes an IPv6 zone, which is free text.
        host = [] if ip is None else [f"{family} {side} host {ip_address(ip.packed)}"]
        return host + ([] if port is None else [f"{side} port {port:d}"])

    def transport_byte(offset: int, value: int, mask: int = 255) -> str:
        if packet.version == 4:
            return f"{'tcp' if header.tcp else 'icmp'}[{offset}] & {mask:d} == {value:d}"
        # libpcap has no tcp[] for IPv6.
        return f"ip6[6] == {protocol} and ip6[{_IPV6_HEADER + offset}] & {mask:d} == {value:d}"

    sides = {"SourceToDestination": ("src", "dst"), "DestinationToSource": ("dst", "src")}
    directions = _any(
        peer(first, source, ports.src_port if ports else None)
        + peer(second, destination, ports.dst_port if ports else None)
        for direction, (first, second) in sides.items()
        if spec.direction in (direction, "Both")
    )
    flags = _any(
        [transport_byte(_TCP_FLAGS, each.value, each.value if each.mask is None else each.mask)]
        for each in (header.tcp.flags if header.tcp else ())
    )
    messages = _any(
        [transport_byte(_ICMP_TYPE, kind)] + ([] if code is None else [transport_byte(_ICMP_CODE, code)])
        for kind, code in packet.icmp_messages()
    )
    network = family if protocol is None else f"{family} proto {protocol:d}"
    return " and ".join(f"({term})" for term in (network, directions, flags, messages) if term)


def _any(alternatives: Iterable[list[str]]) -> str:
    return " or ".join(f"({' and '.join(terms)})" for terms in alternatives)

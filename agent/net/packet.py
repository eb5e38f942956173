"""Parse the addresses, protocol and ports of a frame. This runs for every packet-in."""

from __future__ import annotations

import functools
import ipaddress
import struct

from agent.net.model import IPAddress
from agent.net.protocols import (
    ETH_IPV4,
    ETH_IPV6,
    PROTO_ICMP,
    PROTO_ICMPV6,
    PROTO_SCTP,
    PROTO_TCP,
    PROTO_UDP,
)

_VLAN = (0x8100, 0x88A8)
_WITH_PORTS = frozenset((PROTO_TCP, PROTO_UDP, PROTO_SCTP))
_EXTENSIONS = frozenset((0, 43, 60))  # of IPv6: hop-by-hop options, routing, destination options
_FRAGMENT = 44

NAMES = {
    PROTO_ICMP: "ICMP",
    PROTO_TCP: "TCP",
    PROTO_UDP: "UDP",
    PROTO_ICMPV6: "IPv6-ICMP",
    PROTO_SCTP: "SCTP",
}

_PORTS = struct.Struct("!HH")


class MalformedPacket(ValueError):
    """The frame is truncated or does not contain an IP packet."""


class Packet:
    """An IP packet in its frame. Addresses are bytes, 4 or 16 of them."""

    __slots__ = (
        "destination",
        "destination_port",
        "fragment",
        "frame",
        "length",
        "network",
        "protocol",
        "source",
        "source_port",
        "transport",
        "version",
    )

    def __init__(self, frame: bytes) -> None:
        """Parse the frame. Raises MalformedPacket."""
        self.frame = frame
        try:
            self._parse(frame)
        except (IndexError, struct.error):
            raise MalformedPacket(f"a frame of {len(frame)} bytes ends inside of a header") from None

    def _parse(self, frame: bytes) -> None:
        offset = 14
        kind = frame[12] << 8 | frame[13]
        while kind in _VLAN:
            kind = frame[offset + 2] << 8 | frame[offset + 3]
            offset += 4
        self.network = offset  # where the IP header begins
        if kind == ETH_IPV4:
            self._parse_ipv4(frame, offset)
        elif kind == ETH_IPV6:
            self._parse_ipv6(frame, offset)
        else:
            raise MalformedPacket(f"a frame of type {kind:#06x} carries no IP packet")
        self.source_port = self.destination_port = 0
        if self.protocol in _WITH_PORTS and not self.fragment:
            self.source_port, self.destination_port = _PORTS.unpack_from(frame, self.transport)

    def _parse_ipv4(self, frame: bytes, offset: int) -> None:
        self.version = 4
        header = (frame[offset] & 15) * 4
        if frame[offset] >> 4 != 4 or header < 20 or len(frame) < offset + header:
            raise MalformedPacket("an IPv4 header with an impossible length")
        self.length = frame[offset + 2] << 8 | frame[offset + 3]
        self.fragment = bool(
            (frame[offset + 6] << 8 | frame[offset + 7]) & 0x1FFF
        )  # a non-first fragment, which has no ports
        self.protocol = frame[offset + 9]
        self.source = frame[offset + 12 : offset + 16]
        self.destination = frame[offset + 16 : offset + 20]
        self.transport = offset + header  # where the header of the protocol begins

    def _parse_ipv6(self, frame: bytes, offset: int) -> None:
        self.version = 6
        if len(frame) < offset + 40:
            raise MalformedPacket("an IPv6 header that is cut short")
        self.length = 40 + (frame[offset + 4] << 8 | frame[offset + 5])
        self.source = frame[offset + 8 : offset + 24]
        self.destination = frame[offset + 24 : offset + 40]
        self.fragment = False
        following, at = frame[offset + 6], offset + 40
        while not self.fragment and (following in _EXTENSIONS or following == _FRAGMENT):
            if following == _FRAGMENT:
                self.fragment = bool((frame[at + 2] << 8 | frame[at + 3]) & 0xFFF8)
                length = 8
            else:
                length = 8 * (frame[at + 1] + 1)
            following, at = frame[at], at + length
        self.protocol, self.transport = following, at

    @property
    def payload(self) -> bytes:
        """The IP payload, without Ethernet padding."""
        return self.frame[self.transport : self.network + self.length]


@functools.lru_cache(maxsize=4096)
def address(packed: bytes) -> tuple[IPAddress, str]:
    """Return a packed IP address as an object and as text."""
    found = ipaddress.ip_address(packed)
    return found, str(found)

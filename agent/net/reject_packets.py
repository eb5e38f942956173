"""Build the response to a packet that a rule rejects: a TCP reset or an ICMP error (Antrea v2.7)."""

from __future__ import annotations

import struct

from agent.net.frame import frame
from agent.net.packet import MalformedPacket, Packet
from agent.net.protocols import PROTO_ICMP, PROTO_ICMPV6, PROTO_TCP, TCP_ACK, TCP_FIN, TCP_RST, TCP_SYN

TTL = 128
_TCP = struct.Struct("!HHIIBBHHH")

# "Administratively prohibited": type and code.
_PROHIBITED = {4: (3, 10), 6: (1, 1)}
_ECHO = {PROTO_ICMP: (b"\x00", b"\x08"), PROTO_ICMPV6: (b"\x80", b"\x81")}  # other ICMP types get no reply
_GROUPS = {4: range(224, 256), 6: range(255, 256)}  # first bytes of non-unicast addresses


def refusal(packet: Packet, to_mac: bytes, from_mac: bytes) -> bytes | None:
    """Return the frame that rejects ``packet``. Returns None for resets, ICMP errors, non-first fragments and
    multicast, which must get no response (RFC 1122, RFC 4443). Raises MalformedPacket.
    """
    if packet.fragment or packet.destination[0] in _GROUPS[packet.version]:
        return None
    if packet.protocol == PROTO_TCP:
        protocol, payload = PROTO_TCP, _reset(packet)
    else:
        protocol, payload = _unreachable(packet)
    if payload is None:
        return None
    return frame(to_mac, from_mac, packet.destination, packet.source, protocol, payload, TTL)


def _reset(packet: Packet) -> bytes | None:
    segment = packet.payload
    if len(segment) < 20:
        raise MalformedPacket("a TCP header that is cut short")
    source, target, sequence, acknowledged, offset, flags, *_ = _TCP.unpack_from(segment)
    if flags & TCP_RST:
        return None
    length = max(0, len(segment) - (offset >> 4) * 4) + bool(flags & TCP_SYN) + bool(flags & TCP_FIN)
    own = acknowledged if flags & TCP_ACK else 0
    return _TCP.pack(
        target, source, own, (sequence + length) & 0xFFFFFFFF, 5 << 4, TCP_RST | TCP_ACK, 0, 0, 0
    )


def _unreachable(packet: Packet) -> tuple[int, bytes | None]:
    """Return the protocol and ICMP error, which quotes the IP header and the next 8 bytes."""
    protocol = PROTO_ICMP if packet.version == 4 else PROTO_ICMPV6
    if packet.protocol == protocol and packet.payload[:1] not in _ECHO[protocol]:
        return protocol, None
    quoted = packet.frame[packet.network : packet.transport + 8]
    return protocol, struct.pack("!BBHI", *_PROHIBITED[packet.version], 0, 0) + quoted

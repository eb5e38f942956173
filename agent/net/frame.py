"""Build Ethernet frames with checksummed IP packets, to send through the bridge."""

from __future__ import annotations

import struct

from agent.net.protocols import (
    ETH_IPV4,
    ETH_IPV6,
    PROTO_ICMP,
    PROTO_ICMPV6,
    PROTO_TCP,
    PROTO_UDP,
)

# The offset of the checksum in each protocol's header.
_CHECKSUM_AT = {PROTO_TCP: 16, PROTO_UDP: 6, PROTO_ICMP: 2, PROTO_ICMPV6: 2}


def checksum(data: bytes) -> int:
    """The Internet checksum."""
    if len(data) % 2:
        data += b"\0"
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


def tcp_header(source_port: int, port: int, *, sequence: int, acknowledged: int, flags: int) -> bytes:
    """Build a TCP header without options, for ``frame``."""
    return struct.pack("!HHIIBBHHH", source_port, port, sequence, acknowledged, 5 << 4, flags, 65535, 0, 0)


def frame(
    to_mac: bytes,
    from_mac: bytes,
    source: bytes,
    destination: bytes,
    protocol: int,
    payload: bytes,
    ttl: int,
    *,
    flags: int = 2,
) -> bytes:
    """Build a frame with an IP packet between two packed addresses. The checksum of a TCP, UDP or ICMP
    ``payload`` must be 0 and is filled in. ``flags`` are the IPv4 flags; 2 is Don't Fragment.
    """
    at = _CHECKSUM_AT.get(protocol)
    if protocol == PROTO_ICMP:
        pseudo = b""
    elif len(source) == 4:
        pseudo = source + destination + struct.pack("!BBH", 0, protocol, len(payload))
    else:
        pseudo = source + destination + struct.pack("!IxxxB", len(payload), protocol)
    found = checksum(pseudo + payload)
    if protocol == PROTO_UDP:
        found = found or 0xFFFF  # 0 means no checksum
    if at is not None:
        payload = payload[:at] + found.to_bytes(2, "big") + payload[at + 2 :]
    if len(source) == 4:
        head = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(payload), 0, flags << 13, ttl, protocol, 0)
        head += source + destination
        head = head[:10] + checksum(head).to_bytes(2, "big") + head[12:]
        kind = ETH_IPV4
    else:
        head = struct.pack("!IHBB", 6 << 28, len(payload), protocol, ttl) + source + destination
        kind = ETH_IPV6
    return to_mac + from_mac + kind.to_bytes(2, "big") + head + payload

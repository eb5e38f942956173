"""Read the fragment fields of an IP packet, and split a packet into fragments."""

from __future__ import annotations

import secrets
import struct
from collections.abc import Iterator
from typing import NamedTuple

from agent.net.frame import checksum
from agent.net.packet import Packet

_IPV6_HEADER = 40
_IPV6_FRAGMENT = 44  # the type of the extension header
_IPV4_MORE = 0x2000


class Fragment(NamedTuple):
    identifier: int
    offset: int  # bytes
    more: bool


def fragment_of(packet: Packet) -> Fragment | None:
    """Return an IP fragment's ID, offset and more-fragments flag, or None if it is not a fragment."""
    frame, start = packet.frame, packet.network
    if packet.version == 4:
        identifier, bits = struct.unpack_from("!HH", frame, start + 4)
        return Fragment(identifier, (bits & 0x1FFF) * 8, bool(bits & _IPV4_MORE)) if bits & 0x3FFF else None
    kind, at = frame[start + 6], start + _IPV6_HEADER
    while at < packet.transport:
        if kind == _IPV6_FRAGMENT:
            bits = int.from_bytes(frame[at + 2 : at + 4])
            return Fragment(int.from_bytes(frame[at + 4 : at + 8]), bits & 0xFFF8, bool(bits & 1))
        kind, at = frame[at], at + 8 * (frame[at + 1] + 1)
    return None


def split(packet: Packet, mtu: int) -> Iterator[bytes]:
    """Yield frames with the fragments of a whole packet, without its IP options or extension headers."""
    link, header = packet.frame[: packet.network], packet.frame[packet.network : packet.transport]
    payload, addresses = packet.payload, packet.source + packet.destination
    size = (mtu - _IPV6_HEADER - 8) // 8 * 8
    identifier = secrets.randbits(32)
    for offset in range(0, len(payload), size):
        piece, more = payload[offset : offset + size], offset + size < len(payload)
        if packet.version == 4:
            bits = offset // 8 | _IPV4_MORE * more
            head = struct.pack("!BBH2sH2s", 0x45, header[1], 20 + len(piece), header[4:6], bits, header[8:10])
            yield link + head + checksum(head + addresses).to_bytes(2) + addresses + piece
        else:
            head = struct.pack("!4sHBB", header[:4], 8 + len(piece), _IPV6_FRAGMENT, header[7])
            extension = struct.pack("!BxHI", packet.protocol, offset | more, identifier)
            yield link + head + addresses + extension + piece

"""Pack and unpack gossip datagrams.

    checksum( compressed( compound( message, message … )))      every layer is optional

This agent sends only single and compound messages; encryption makes the checksum redundant.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Sequence

import msgspec
from msgspec import Raw, Struct

from agent.features.egress.memberlist import lzw
from agent.features.egress.memberlist.messages import UNREADABLE, Kind, Malformed, blob
from agent.features.egress.memberlist.sealing import OVERHEAD

SIZE = 1400 - OVERHEAD  # maximum payload, so that an encrypted datagram fits common MTUs
_LARGEST = 64 << 10  # maximum decompressed size
MOST = 255  # messages in a compound one


class Compressed(Struct, rename="pascal"):
    algo: int
    buf: Raw


_COMPRESSED = msgspec.msgpack.Decoder(Compressed)


def unpack(packet: bytes) -> list[bytes]:
    """The messages in a datagram, still encoded. Raises Malformed."""
    if packet[:1] == bytes((Kind.CHECKSUM,)) and len(packet) >= 5:
        if zlib.crc32(packet[5:]) != int.from_bytes(packet[1:5], "big"):
            raise Malformed("a packet does not have its checksum")
        packet = packet[5:]
    if packet[:1] == bytes((Kind.COMPRESSED,)):
        packet = expand(packet[1:], _LARGEST)
    if packet[:1] == bytes((Kind.COMPOUND,)):
        return _split(packet)
    return [packet]


def expand(data: bytes, limit: int) -> bytes:
    """Decompress the body of a ``Kind.COMPRESSED`` message. Raises Malformed."""
    try:
        found = _COMPRESSED.decode(data)
    except UNREADABLE as error:
        raise Malformed(f"a compressed message: {error}") from None
    if found.algo != 0:
        raise Malformed(f"compression {found.algo} is not known; 0 is LZW")
    return lzw.expand(blob(found.buf), limit)


def _split(packet: bytes) -> list[bytes]:
    count = packet[1] if len(packet) > 1 else 0
    start = 2 + 2 * count
    if len(packet) < start:
        raise Malformed("a compound message ends among the lengths of its parts")
    parts = []
    for length in struct.unpack_from(f">{count}H", packet, 2):
        if start + length > len(packet):
            raise Malformed("a compound message is shorter than its parts")
        parts.append(packet[start : start + length])
        start += length
    return parts


def pack(messages: Sequence[bytes]) -> bytes:
    """Combine one or more messages into a datagram. The caller enforces SIZE, using ``cost``."""
    if len(messages) == 1:
        return messages[0]
    assert len(messages) <= MOST
    lengths = struct.pack(f">{len(messages)}H", *map(len, messages))
    return b"".join((bytes((Kind.COMPOUND, len(messages))), lengths, *messages))


def cost(message: bytes) -> int:
    """Return the number of bytes that this message adds to a compound message."""
    return len(message) + 2

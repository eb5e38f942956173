"""Encode and split the little-endian pcapng blocks of packet captures (draft-ietf-opsawg-pcapng).

Timestamps are nanoseconds since the epoch.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from typing import Final

MEDIA_TYPE: Final = "application/x-pcapng"
SNAP_LENGTH: Final = 65536  # bytes kept of a packet; tcpdump on macOS rejects 0 for "unlimited"
MAX_BLOCK: Final = SNAP_LENGTH + 44

_SECTION, _INTERFACE, _STATISTICS, _PACKET = 0x0A0D0D0A, 1, 5, 6
_BYTE_ORDER, _ETHERNET = 0x1A2B3C4D, 1
_IF_NAME, _IF_TSRESOL, _EPB_FLAGS, _ISB_IFDROP = 2, 9, 2, 5
_INBOUND, _OUTBOUND = 1, 2
_START = struct.Struct("<II")  # type, length
_PACKET_START = struct.Struct("<7I")  # also interface, timestamp (2), captured and original length
_PACKET_END = struct.Struct("<HHI4xI")  # the flags option, the end of options, length


def header(interfaces: Iterable[str]) -> bytes:
    """Return the start of a file whose Ethernet interfaces have these names."""
    link = struct.pack("<HxxI", _ETHERNET, SNAP_LENGTH)
    return _block(_SECTION, struct.pack("<IHHq", _BYTE_ORDER, 1, 0, -1), {}) + b"".join(
        _block(_INTERFACE, link, {_IF_NAME: name.encode(), _IF_TSRESOL: b"\x09"}) for name in interfaces
    )


def packet(data: bytes | memoryview, original_length: int, time: int, inbound: bool) -> bytes:
    """Return the block for a packet on interface 0."""
    padding = -len(data) % 4
    length = _PACKET_START.size + len(data) + padding + _PACKET_END.size
    start = _PACKET_START.pack(_PACKET, length, 0, time >> 32, time & 0xFFFFFFFF, len(data), original_length)
    end = _PACKET_END.pack(_EPB_FLAGS, 4, _INBOUND if inbound else _OUTBOUND, length)
    return b"".join((start, data, bytes(padding), end))


def statistics(time: int, dropped: int) -> bytes:
    """Return the block that records how many packets the capture on interface 0 dropped."""
    body = struct.pack("<III", 0, time >> 32, time & 0xFFFFFFFF)
    return _block(_STATISTICS, body, {_ISB_IFDROP: struct.pack("<Q", dropped)})


def split(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the blocks of a stream, without an incomplete last one. Raises ValueError if it is damaged."""
    data = b""
    for chunk in chunks:
        data, start = data + chunk, 0
        while len(data) - start >= _START.size:
            _, length = _START.unpack_from(data, start)
            if length % 4 or not 20 <= length <= MAX_BLOCK:
                raise ValueError(f"a pcapng block has the invalid length {length}")
            if start + length > len(data):
                break
            yield data[start : start + length]
            start += length
        data = data[start:]


def is_packet(block: bytes) -> bool:
    return int.from_bytes(block[:4], "little") == _PACKET


def has_timestamp(block: bytes) -> bool:
    """Return whether this is a packet or statistics block, which the next two functions accept."""
    return int.from_bytes(block[:4], "little") in (_PACKET, _STATISTICS)


def timestamp(block: bytes) -> int:
    return int.from_bytes(block[16:20] + block[12:16], "little")


def with_interface(block: bytes, interface: int) -> bytes:
    return block[:8] + interface.to_bytes(4, "little") + block[12:]


def _block(kind: int, body: bytes, options: dict[int, bytes]) -> bytes:
    for code, value in (*options.items(), (0, b"")):
        body += struct.pack("<HH", code, len(value)) + value + bytes(-len(value) % 4)
    length = len(body) + 12
    return _START.pack(kind, length) + body + length.to_bytes(4, "little")

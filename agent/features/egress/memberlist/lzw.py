"""Decompress LZW data from Go's compress/lzw: least significant bits first, 8-bit literals (as in GIF).

Peers may compress their messages. This agent does not, because packets are small and state exchanges are
rare.
"""

from __future__ import annotations

from agent.features.egress.memberlist.messages import Malformed

_CLEAR, _END = 256, 257
_WIDEST = 12  # bits of a code
_LITERALS = [bytes((octet,)) for octet in range(256)] + [b"", b""]


def expand(data: bytes, limit: int) -> bytes:
    """Decompress ``data``. Raises Malformed if it is invalid or expands to more than ``limit`` bytes."""
    table, width = list(_LITERALS), 9
    previous = b""
    parts: list[bytes] = []
    size = bits = held = 0
    for octet in data:
        held |= octet << bits
        bits += 8
        if bits < width:
            continue
        code = held & ((1 << width) - 1)
        held >>= width
        bits -= width
        if code == _END:
            return b"".join(parts)
        if code == _CLEAR:
            table, width, previous = list(_LITERALS), 9, b""
            continue
        if code < len(table):
            entry = table[code]
        elif code == len(table) and previous:
            entry = previous + previous[:1]  # the one that this very step defines
        else:
            raise Malformed("compressed data names a sequence that it has not defined")
        parts.append(entry)
        size += len(entry)
        if size > limit:
            raise Malformed(f"compressed data stands for more than {limit} octets")
        if previous and len(table) < 1 << _WIDEST:
            table.append(previous + entry[:1])
        # The writer is one definition ahead of the reader.
        if len(table) + 1 > 1 << width and width < _WIDEST:
            width += 1
        previous = entry
    raise Malformed("compressed data ends too early")

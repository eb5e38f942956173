"""Encode and decode gossip's TCP messages: full state exchanges (push/pull) and fallback pings.

Unencrypted messages have no length prefix, so ``MessageScanner`` finds their end.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec
from msgspec import Raw, Struct

from agent.features.egress.memberlist.messages import (
    NOTHING,
    UNREADABLE,
    Endpoint,
    Kind,
    Malformed,
    Name,
    Number,
    Port,
    endpoint,
)

LARGEST = 2 << 20  # octets of a state; that of 10,000 members has 1.3 million
MOST_MEMBERS = 10_000


class Entry(Struct, rename="pascal"):
    """One member's entry in a state exchange."""

    name: Name
    addr: Raw
    port: Port
    incarnation: Number
    state: int
    meta: Raw = NOTHING
    vsn: Raw = NOTHING

    @property
    def endpoint(self) -> Endpoint:
        return endpoint(self.addr, self.port)


class Header(Struct, rename="pascal"):
    nodes: int
    user_state_len: int = 0
    join: bool = False


_HEADER = msgspec.msgpack.Decoder(Header)
_ENTRIES = msgspec.msgpack.Decoder(list[Entry])
_encoder = msgspec.msgpack.Encoder()


def encode(entries: Sequence[Entry], join: bool) -> bytes:
    """Encode a push/pull message, including its type byte."""
    parts = [bytes((Kind.PUSH_PULL,)), _encoder.encode(Header(len(entries), 0, join))]
    return b"".join((*parts, *map(_encoder.encode, entries)))


def decode(message: bytes) -> list[Entry]:
    """Decode a push/pull message, ignoring trailing user state. Raises Malformed."""
    start = _skip(message, 1)
    if start is None:
        raise Malformed("a state ends in its header")
    header = _header(message[1:start])
    end = len(message) - header.user_state_len
    # Prefix an array header to decode the consecutive entries in one call.
    try:
        return _ENTRIES.decode(b"\xdd" + header.nodes.to_bytes(4, "big") + message[start:end])
    except UNREADABLE as error:
        raise Malformed(f"a state: {error}") from None


def _header(data: bytes) -> Header:
    try:
        header = _HEADER.decode(data)
    except UNREADABLE as error:
        raise Malformed(f"a state's header: {error}") from None
    if not 0 <= header.nodes <= MOST_MEMBERS or not 0 <= header.user_state_len <= LARGEST:
        raise Malformed(f"a state of {header.nodes} members and {header.user_state_len} octets is too large")
    return header


class MessageScanner:
    """Finds the end of a gossip message that arrives over TCP in chunks, without rescanning any bytes."""

    def __init__(self) -> None:
        self._at = 1
        self._values = 1  # that are still to come
        self._rest = 0  # octets after them
        self._header = True

    def complete(self, message: bytes | bytearray) -> bool:
        """Return whether the bytes received so far contain a complete message. Raises Malformed."""
        while self._values:
            end = _skip(message, self._at)
            if end is None:
                return False
            self._values -= 1
            if self._header and message[0] == Kind.PUSH_PULL:
                header = _header(bytes(message[self._at : end]))
                self._values, self._rest = header.nodes, header.user_state_len
            self._header = False
            self._at = end
        return len(message) >= self._at + self._rest


# MessagePack type bytes: the size of a fixed-size value, or of its length field.
_FIXED = {0xC0: 0, 0xC2: 0, 0xC3: 0, 0xCA: 4, 0xCB: 8, 0xCC: 1, 0xCD: 2, 0xCE: 4, 0xCF: 8,
          0xD0: 1, 0xD1: 2, 0xD2: 4, 0xD3: 8}  # fmt: skip
_SIZED = {0xC4: 1, 0xC5: 2, 0xC6: 4, 0xD9: 1, 0xDA: 2, 0xDB: 4}


def _skip(data: bytes | bytearray, at: int) -> int | None:
    """Return the end offset of the MessagePack value at ``at``, or None if it is incomplete. Raises Malformed
    for types that no message uses: maps of more than 15 fields, arrays, extensions.
    """
    left = 1
    while left:
        if at >= len(data):
            return None
        head = data[at]
        at += 1
        left -= 1
        if head <= 0x7F or head >= 0xE0:
            continue
        if head <= 0x8F:
            left += 2 * (head & 0x0F)
        elif 0xA0 <= head <= 0xBF:
            at += head & 0x1F
        elif head in _FIXED:
            at += _FIXED[head]
        elif head in _SIZED:
            width = _SIZED[head]
            at += width + int.from_bytes(data[at : at + width], "big")
        else:
            raise Malformed(f"a MessagePack value that begins with {head:#x} is in no message")
    return at if at <= len(data) else None

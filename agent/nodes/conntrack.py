"""The connections that the kernel tracks: those that are out of date are forgotten.

The kernel can filter by address when it lists connections, but some versions do it wrongly. So all of them
are looked at, and most only as bytes: there may be a million, while packets wait.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Collection, Iterable, Iterator

# Attributes of a connection, then of a tuple, its addresses and its ports (CTA_… in Linux).
ORIGINAL, REPLY, MARK, ZONE, MARK_MASK = 1, 2, 8, 18, 21
ADDRESSES, PROTOCOL = 1, 2
SOURCE, DESTINATION = {4: 1, 6: 3}, {4: 2, 6: 4}
PROTOCOL_NUMBER, SOURCE_PORT, DESTINATION_PORT = 1, 2, 3

_NETFILTER = 12  # netlink's family
_CHANGE, _GET, _DELETE = 0x0100, 0x0101, 0x0102  # of connections
_REQUEST, _ACK, _DUMP = 0x01, 0x04, 0x300
_ERROR = 2
NESTED = 0x8000
_HEAD = struct.Struct("=IHHII")  # length, type, flags, sequence, port
_HEADS = struct.Struct(_HEAD.format + "B3x")  # and netfilter's: family
HEADERS = _HEADS.size  # before the attributes
_SEQUENCE = 0x616E7472
_DONE_LENGTH = 20
_DONE = 3
_ATTRIBUTE = struct.Struct("=HH")  # length, type
_FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}

Attributes = dict[int, bytes]


def connections(version: int, signs: Collection[bytes]) -> list[Attributes]:
    """Those of an IP version in whose message one of the ``signs`` stands. Blocks. Raises OSError."""
    with connect() as sock:
        return [attributes(message[HEADERS:]) for message in _messages(sock, _FAMILIES[version], signs)]


def dump(sock: socket.socket, family: int = socket.AF_UNSPEC, without: int = 0) -> Iterator[bytes]:
    """The messages of all connections whose mark is ``without`` these bits, about a hundred at a time.
    Blocks. Raises OSError."""
    sock.send(_message(_GET, _REQUEST | _DUMP, family, _mark(0, without) if without else b""))
    while True:
        data = sock.recv(1 << 16)
        if _HEAD.unpack_from(data)[1] == _ERROR:
            _check(data)
        elif _is_end(data[-_DONE_LENGTH:]):  # which can stand behind connections
            yield data[:-_DONE_LENGTH]
            return
        else:
            yield data


def find(sock: socket.socket, version: int, way: bytes, zone: int) -> Attributes | None:
    """The connection that has this tuple in either direction. Does not wait. Raises OSError."""
    named = attribute(ORIGINAL | NESTED, way) + (attribute(ZONE, zone.to_bytes(2)) if zone else b"")
    sock.send(_message(_GET, _REQUEST, _FAMILIES[version], named))
    data = sock.recv(1 << 12)
    return None if _HEAD.unpack_from(data)[1] == _ERROR else attributes(data[HEADERS:])


def marking_head(family: int, named: bytes) -> bytes:
    """What stands before the attributes of a connection's tuples and zone for ``set_marks``. It is the same
    for all of that family and length."""
    return _message(_CHANGE, _REQUEST, family, named + _mark(0, 0))[:HEADERS]


def set_marks(sock: socket.socket, requests: Iterable[bytes], mark: int, mask: int) -> None:
    """Of up to 500 connections, each a ``marking_head`` with its attributes. Does not wait. The kernel
    answers for those that are gone, so the socket is good for nothing else. Raises OSError."""
    sock.send(_mark(mark, mask).join([*requests, b""]))


def _mark(mark: int, mask: int) -> bytes:
    return attribute(MARK, mark.to_bytes(4)) + attribute(MARK_MASK, mask.to_bytes(4))


def forget(version: int, found: Iterable[Attributes]) -> int:
    """These connections; how many were still there. Blocks. Raises OSError."""
    with connect() as sock:
        return sum(_forget(sock, _FAMILIES[version], one) for one in found)


def attribute(kind: int, value: bytes) -> bytes:
    length = _ATTRIBUTE.size + len(value)
    return _ATTRIBUTE.pack(length, kind) + value + bytes(-length % 4)


def attributes(data: bytes) -> Attributes:
    found, offset = {}, 0
    while offset < len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, offset)
        found[kind & ~NESTED] = data[offset + 4 : offset + length]
        offset += length + -length % 4
    return found


def connect() -> socket.socket:
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETFILTER)
    sock.settimeout(5)
    sock.bind((0, 0))
    return sock


def _messages(sock: socket.socket, family: int, signs: Collection[bytes]) -> Iterator[bytes]:
    for data in dump(sock, family):
        if any(sign in data for sign in signs):
            for message in _split(data):
                if any(sign in message for sign in signs):
                    yield message


def _is_end(message: bytes) -> bool:
    length, kind, _, sequence, _ = _HEAD.unpack_from(message)  # the flags differ between kernels
    return (length, kind, sequence) == (_DONE_LENGTH, _DONE, _SEQUENCE)


def _split(data: bytes) -> Iterator[bytes]:
    offset = 0
    while offset < len(data):
        length = _HEAD.unpack_from(data, offset)[0]
        yield data[offset : offset + length]
        offset += length + -length % 4


def _forget(sock: socket.socket, family: int, found: Attributes) -> bool:
    """Whether it was still there."""
    named = attribute(ORIGINAL | NESTED, found[ORIGINAL])
    if ZONE in found:
        named += attribute(ZONE, found[ZONE])
    sock.send(_message(_DELETE, _REQUEST | _ACK, family, named))
    try:
        _check(sock.recv(1 << 16))
    except FileNotFoundError:
        return False
    return True


def _check(data: bytes) -> None:
    code = -struct.unpack_from("=i", data, _HEAD.size)[0]
    if code:
        raise OSError(code, "the kernel's list of connections cannot be used")


def _message(kind: int, flags: int, family: int, named: bytes = b"") -> bytes:
    return _HEADS.pack(HEADERS + len(named), kind, flags, _SEQUENCE, 0, family) + named

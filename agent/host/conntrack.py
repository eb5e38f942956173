"""List, create, mark and delete the kernel's conntrack entries.

Some kernel versions filter dumps by address incorrectly, so all entries are dumped. Most are only searched as
bytes, not parsed: there may be a million, and packets are waiting.
"""

from __future__ import annotations

import enum
import itertools
import socket
import struct
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from agent.host import netlink_framing as framing
from agent.host.netlink_framing import NESTED, Attributes, attribute, attributes

# Attributes of a connection, then of a tuple, its addresses and its ports (CTA_… in Linux).
ORIGINAL, REPLY, MARK, ZONE, MARK_MASK = 1, 2, 8, 18, 21
ADDRESSES, PROTOCOL = 1, 2
SOURCE, DESTINATION = {4: 1, 6: 3}, {4: 2, 6: 4}
PROTOCOL_NUMBER, SOURCE_PORT, DESTINATION_PORT = 1, 2, 3
_ICMP_ID = {1: 4, 58: 7}  # by protocol; the type and the code follow

_CHANGE, _GET, _DELETE = 0x0100, 0x0101, 0x0102  # conntrack message types
_NETFILTER_HEADER = struct.Struct("=B3x")  # family
HEADERS = framing.HEADER.size + _NETFILTER_HEADER.size  # before the attributes
_SEQUENCE = 0x616E7472
_DONE_LENGTH = 20
_FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
_EXCLUSIVE = 0x200  # NLM_F_EXCL
_BATCH = 100  # requests whose errors fit into a socket's receive buffer


class Operation(enum.Enum):
    """The message type and flags of a request."""

    CREATE = _CHANGE, framing.REQUEST | framing.CREATE | _EXCLUSIVE
    UPDATE = _CHANGE, framing.REQUEST
    DELETE = _DELETE, framing.REQUEST


Request = tuple[Operation, int, bytes]  # with the IP version and the entry's attributes


def connections(version: int, signs: Collection[bytes]) -> list[Attributes]:
    """Return the entries whose raw message contains any pattern in ``signs``. Blocks. Raises OSError."""
    return [entry for entries in scan(version, signs) for entry in entries]


def scan(version: int, signs: Collection[bytes]) -> Iterator[list[Attributes]]:
    """Yield the result of ``connections`` in parts, which may be empty. Each takes about a millisecond."""
    with connect() as sock:
        for data in dump(sock, _FAMILIES[version]):
            present = [sign for sign in signs if sign in data]
            messages = (data[offset : offset + header[0]] for offset, header in framing.headers(data))
            yield [
                attributes(message[HEADERS:])
                for message in (messages if present else ())
                if any(sign in message for sign in present)
            ]


def dump(sock: socket.socket, family: int = socket.AF_UNSPEC, without: int = 0) -> Iterator[bytes]:
    """Yield raw conntrack entries, about 100 at a time, skipping those whose mark has a bit of ``without``.
    Blocks. Raises OSError.
    """
    sock.send(_message(_GET, framing.REQUEST | framing.DUMP, family, _mark(0, without) if without else b""))
    while True:
        data = sock.recv(1 << 16)
        if framing.HEADER.unpack_from(data)[1] == framing.ERROR:
            _check(data)
        elif _is_end(data[-_DONE_LENGTH:]):  # DONE can follow entries in the same datagram
            yield data[:-_DONE_LENGTH]
            return
        else:
            yield data


def encode_tuple(protocol: int, source: bytes, source_port: int, destination: bytes, port: int) -> bytes:
    """Encode one direction of a connection. For ICMP, the ports are the ID, and the type with the code."""
    version = 4 if len(source) == 4 else 6
    addresses = attribute(SOURCE[version], source) + attribute(DESTINATION[version], destination)
    details = attribute(PROTOCOL_NUMBER, bytes((protocol,)))
    if first := _ICMP_ID.get(protocol):
        details += attribute(first, source_port.to_bytes(2))
        details += attribute(first + 1, bytes((port >> 8,))) + attribute(first + 2, bytes((port & 0xFF,)))
    else:
        details += attribute(SOURCE_PORT, source_port.to_bytes(2))
        details += attribute(DESTINATION_PORT, port.to_bytes(2))
    return attribute(ADDRESSES | NESTED, addresses) + attribute(PROTOCOL | NESTED, details)


def lookup(sock: socket.socket, version: int, way: bytes, zone: int) -> bytes | None:
    """Like ``find``, but return the raw message."""
    named = attribute(ORIGINAL | NESTED, way) + (attribute(ZONE, zone.to_bytes(2)) if zone else b"")
    sock.send(_message(_GET, framing.REQUEST, _FAMILIES[version], named))
    data = sock.recv(1 << 12)
    return None if framing.HEADER.unpack_from(data)[1] == framing.ERROR else data


def find(sock: socket.socket, version: int, way: bytes, zone: int) -> Attributes | None:
    """Return the entry that has the tuple ``way`` in either direction. Does not block. Raises OSError."""
    message = lookup(sock, version, way, zone)
    return None if message is None else attributes(message[HEADERS:])


def marking_head(family: int, named: bytes) -> bytes:
    """Build the netlink headers of a request that sets a conntrack entry's mark (see ``set_marks``).

    ``named`` has the entry's tuple and zone attributes. The headers depend only on their length and the
    family.
    """
    return _message(_CHANGE, framing.REQUEST, family, named + _mark(0, 0))[:HEADERS]


def set_marks(sock: socket.socket, requests: Iterable[bytes], mark: int, mask: int) -> None:
    """Set the mark of up to 500 entries, each given as a ``marking_head`` plus attributes. Does not block.
    Errors for missing entries stay unread, so use the socket for nothing else. Raises OSError.
    """
    sock.send(_mark(mark, mask).join([*requests, b""]))


def _mark(mark: int, mask: int) -> bytes:
    return attribute(MARK, mark.to_bytes(4)) + attribute(MARK_MASK, mask.to_bytes(4))


def forget(version: int, found: Iterable[Attributes]) -> int:
    """Delete these entries and return how many still existed. Blocks. Raises OSError."""
    with connect() as sock:
        return sum(_forget(sock, _FAMILIES[version], one) for one in found)


def forget_marked(mark: int) -> None:
    """Delete the entries of all families and zones that have exactly this mark. Blocks. Raises OSError."""
    with connect() as sock:
        sock.send(_message(_DELETE, framing.REQUEST | framing.ACK, socket.AF_UNSPEC, _mark(mark, 0xFFFFFFFF)))
        _check(sock.recv(1 << 16))


def execute(requests: Iterable[Request]) -> dict[int, int]:
    """Send requests in batches, and return the errno of each failed one by index. Blocks. Raises OSError."""
    messages = (
        framing.message(*operation.value, index, _NETFILTER_HEADER.pack(_FAMILIES[version]) + body)
        for index, (operation, version, body) in enumerate(requests)
    )
    errors = {}
    with framing.open_socket(framing.NETFILTER, timeout=0) as sock:
        while batch := b"".join(itertools.islice(messages, _BATCH)):
            sock.send(batch)  # the kernel has processed all of it when this returns
            with suppress(BlockingIOError):
                while data := sock.recv(1 << 12):
                    errors[framing.HEADER.unpack_from(data)[3]] = framing.error_code(data)
    return errors


def connect() -> socket.socket:
    sock = framing.open_socket(framing.NETFILTER)
    sock.bind((0, 0))
    return sock


def _is_end(message: bytes) -> bool:
    length, kind, _, sequence, _ = framing.HEADER.unpack_from(message)  # the flags differ between kernels
    return (length, kind, sequence) == (_DONE_LENGTH, framing.DONE, _SEQUENCE)


def _forget(sock: socket.socket, family: int, found: Attributes) -> bool:
    """Delete an entry and return whether it still existed."""
    named = attribute(ORIGINAL | NESTED, found[ORIGINAL])
    if ZONE in found:
        named += attribute(ZONE, found[ZONE])
    sock.send(_message(_DELETE, framing.REQUEST | framing.ACK, family, named))
    try:
        _check(sock.recv(1 << 16))
    except FileNotFoundError:
        return False
    return True


def _check(data: bytes) -> None:
    if code := framing.error_code(data):
        raise OSError(code, "a conntrack netlink request failed")


def _message(kind: int, flags: int, family: int, named: bytes = b"") -> bytes:
    return framing.message(kind, flags, _SEQUENCE, _NETFILTER_HEADER.pack(family) + named)

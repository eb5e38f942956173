"""The kernel's messages about connections (linux/netfilter/nfnetlink_conntrack.h).

Order and presence of attributes depend on the kernel and the connection, but a node has only a few such
shapes. Each is worked out once; from then on a message is read by one ``struct``.
"""

from __future__ import annotations

import operator
import struct
from collections.abc import Callable, Iterator
from typing import Any

from agent.flowexport.connection import Way
from agent.nodes import conntrack
from agent.nodes.conntrack import ADDRESSES, NESTED, PROTOCOL, attribute, attributes

_STATES = "SYN_SENT SYN_RECV ESTABLISHED FIN_WAIT CLOSE_WAIT LAST_ACK TIME_WAIT CLOSE SYN_SENT2"
TCP_STATES = dict(enumerate(_STATES.split(), 1))
ASSURED = 4  # a bit of the status

_Path = tuple[int, ...]
_Pick = Callable[..., tuple[Any, ...]]

# What ``Shape.read`` gives, in this order: the attributes that lead to each, and its format.
_VALUES: dict[_Path, str] = {
    (1, 2, 1): "B", (1, 1, 1): "s", (1, 2, 2): "H", (1, 1, 2): "s", (1, 2, 3): "H",  # the original way
    (2, 1, 1): "s", (2, 2, 2): "H",  # who replies
    (9, 1): "Q", (9, 2): "Q", (10, 1): "Q", (10, 2): "Q",  # counts
    (20, 1): "Q", (4, 1, 1): "B", (3,): "I", (8,): "I", (22,): "s",  # start, state, status, mark, label
}  # fmt: skip
_IPV6: dict[_Path, _Path] = {(1, 1, 3): (1, 1, 1), (1, 1, 4): (1, 1, 2), (2, 1, 3): (2, 1, 1)}
LENGTHS = struct.Struct("=I16xH").unpack_from  # of a message, and of its first attribute
_FAMILY, _VERSION = 16, 17  # places in the header. The version is 0, and stands for values that are lacking.


class Shape:
    """``order(unpack(data, offset))`` is a message's news: from the counts to the mark."""

    def __init__(self, message: bytes, key: bytes) -> None:
        places = {
            _IPV6.get(path, path): span for path, span in _walk(message, conntrack.HEADERS, len(message))
        }
        self._headers = _reader([(span.start - 4, "I") for path, span in places.items() if len(path) == 1])
        self._expected = self._headers(message)
        self._unpack_all, self._order_all = _picker(places, list(_VALUES))
        self.unpack, self.order = _picker(places, list(_VALUES)[7:15])
        self.length = len(message)
        self.marking_head = conntrack.marking_head(message[_FAMILY], key)

    def fits(self, message: bytes) -> bool:
        """For a message of the same length."""
        return self._headers(message) == self._expected

    def read(self, message: bytes) -> tuple[Any, ...]:
        return self._order_all(self._unpack_all(message))


def _picker(places: dict[_Path, range], wanted: list[_Path]) -> tuple[_Pick, _Pick]:
    """What reads those of these values that a message has, and what puts them in order."""
    present = [path for path in places if path in wanted]
    fields = [(places[path].start, _VALUES[path].replace("s", f"{len(places[path])}s")) for path in present]
    order = (present.index(path) + 1 if path in places else 0 for path in wanted)
    return _reader([(_VERSION, "B"), *fields]), operator.itemgetter(*order)


def _walk(data: bytes, offset: int, end: int, path: _Path = ()) -> Iterator[tuple[_Path, range]]:
    while offset < end:
        length, kind = struct.unpack_from("=HH", data, offset)
        here = (*path, kind & ~NESTED)
        yield here, range(offset + 4, offset + length)
        if kind & NESTED:
            yield from _walk(data, offset + 4, offset + length, here)
        offset += length + -length % 4


def _reader(fields: list[tuple[int, str]]) -> _Pick:
    text = "!"
    for offset, code in fields:
        text += f"{offset - struct.calcsize(text)}x{code}"
    return struct.Struct(text).unpack_from


def version_of(way: Way) -> int:
    return 4 if len(way[1]) == 4 else 6


def encode_way(way: Way) -> bytes:
    protocol, source, source_port, destination, port = way
    version = version_of(way)
    addresses = attribute(conntrack.SOURCE[version], source) + attribute(
        conntrack.DESTINATION[version], destination
    )
    ports = (
        attribute(conntrack.PROTOCOL_NUMBER, bytes((protocol,)))
        + attribute(conntrack.SOURCE_PORT, source_port.to_bytes(2))
        + attribute(conntrack.DESTINATION_PORT, port.to_bytes(2))
    )
    return attribute(ADDRESSES | NESTED, addresses) + attribute(PROTOCOL | NESTED, ports)


def decode_way(data: bytes) -> Way:
    """Of a protocol with ports."""
    parts = attributes(data)
    source, destination = attributes(parts[ADDRESSES]).values()
    protocol, source_port, port = map(int.from_bytes, attributes(parts[PROTOCOL]).values())
    return protocol, source, source_port, destination, port

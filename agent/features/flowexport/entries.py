"""Parse conntrack netlink messages (linux/netfilter/nfnetlink_conntrack.h).

The attribute layout depends on the kernel and the connection, but a Node sees only a few layouts. Each is
analyzed once and compiled into a ``struct`` format.
"""

from __future__ import annotations

import operator
import struct
from collections.abc import Callable, Iterator
from typing import Any

from agent.features.flowexport.connection import Way
from agent.host import conntrack
from agent.host.conntrack import ADDRESSES, PROTOCOL
from agent.host.netlink_framing import ATTRIBUTE, NESTED, attribute, attributes, malformed

_STATES = "SYN_SENT SYN_RECV ESTABLISHED FIN_WAIT CLOSE_WAIT LAST_ACK TIME_WAIT CLOSE SYN_SENT2"
TCP_STATES = dict(enumerate(_STATES.split(), 1))
ASSURED = 4  # a bit of the status

_Path = tuple[int, ...]
_Pick = Callable[..., tuple[Any, ...]]

# The values that ``Shape.read`` returns, in order: attribute path and struct format.
_VALUES: dict[_Path, str] = {
    (1, 2, 1): "B", (1, 1, 1): "s", (1, 2, 2): "H", (1, 1, 2): "s", (1, 2, 3): "H",  # original tuple
    (2, 1, 1): "s", (2, 2, 2): "H",  # reply source
    (9, 1): "Q", (9, 2): "Q", (10, 1): "Q", (10, 2): "Q",  # counts
    (20, 1): "Q", (4, 1, 1): "B", (3,): "I", (8,): "I", (22,): "s",  # start, state, status, mark, label
}  # fmt: skip
_IPV6: dict[_Path, _Path] = {(1, 1, 3): (1, 1, 1), (1, 1, 4): (1, 1, 2), (2, 1, 3): (2, 1, 1)}
LENGTHS = struct.Struct("=I16xH").unpack_from  # of a message, and of its first attribute
_FAMILY, _VERSION = 16, 17  # header offsets; the version is 0, and substitutes for missing values


class Shape:
    """A precompiled parser for conntrack netlink messages that have the same attribute layout.

    ``order(unpack(data, offset))`` returns only the values that change, from the counters to the mark.
    """

    def __init__(self, message: bytes, key: bytes) -> None:
        """Learn the layout of a message. Raises OSError if it is malformed."""
        places: dict[_Path, range] = {}
        for path, span in _walk(message, conntrack.HEADERS, len(message)):
            places.setdefault(_IPV6.get(path, path), span)  # padding attributes repeat
        if not places:
            raise malformed()
        self._headers = _reader([(span.start - 4, "I") for path, span in places.items() if len(path) == 1])
        self._expected = self._headers(message)
        self._unpack_all, self._order_all = _picker(places, list(_VALUES))
        self.unpack, self.order = _picker(places, list(_VALUES)[7:15])
        self.length = len(message)
        self.marking_head = conntrack.marking_head(message[_FAMILY], key)

    def fits(self, message: bytes) -> bool:
        """Return whether a message of the same length has this layout."""
        return self._headers(message) == self._expected

    def read(self, message: bytes) -> tuple[Any, ...]:
        return self._order_all(self._unpack_all(message))


def _picker(places: dict[_Path, range], wanted: list[_Path]) -> tuple[_Pick, _Pick]:
    """Return two functions: one unpacks the requested attributes, the other puts them in order."""
    present = [path for path in places if path in wanted]
    fields = [(places[path].start, _VALUES[path].replace("s", f"{len(places[path])}s")) for path in present]
    order = (present.index(path) + 1 if path in places else 0 for path in wanted)
    return _reader([(_VERSION, "B"), *fields]), operator.itemgetter(*order)


def _walk(data: bytes, offset: int, end: int, path: _Path = ()) -> Iterator[tuple[_Path, range]]:
    while offset < end:
        length, kind = ATTRIBUTE.unpack_from(data, offset) if offset + 4 <= end else (0, 0)
        here = (*path, kind & ~NESTED)
        if not 4 + struct.calcsize(_VALUES.get(here, "")) <= length <= end - offset:
            raise malformed()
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
    """Decode a conntrack tuple attribute into a 5-tuple. The protocol must have ports."""
    parts = attributes(data)
    source, destination = attributes(parts[ADDRESSES]).values()
    protocol, source_port, port = map(int.from_bytes, attributes(parts[PROTOCOL]).values())
    return protocol, source, source_port, destination, port

"""Read the values that flow records need from conntrack netlink messages."""

from __future__ import annotations

import struct
from typing import Any

from agent.features.flowexport.connection import Way
from agent.host import conntrack
from agent.host.conntrack import ADDRESSES, PROTOCOL
from agent.host.conntrack_layout import FAMILY, Layout, Path
from agent.host.netlink_framing import attributes

_STATES = "SYN_SENT SYN_RECV ESTABLISHED FIN_WAIT CLOSE_WAIT LAST_ACK TIME_WAIT CLOSE SYN_SENT2"
TCP_STATES = dict(enumerate(_STATES.split(), 1))
ASSURED = 4  # a bit of the status

# The values that ``Shape.read`` returns, in order: attribute path and struct format.
_VALUES: dict[Path, str] = {
    (1, 2, 1): "B", (1, 1, 1): "s", (1, 2, 2): "H", (1, 1, 2): "s", (1, 2, 3): "H",  # original tuple
    (2, 1, 1): "s", (2, 2, 2): "H",  # reply source
    (9, 1): "Q", (9, 2): "Q", (10, 1): "Q", (10, 2): "Q",  # counts
    (20, 1): "Q", (4, 1, 1): "B", (3,): "I", (8,): "I", (22,): "s",  # start, state, status, mark, label
}  # fmt: skip
_IPV6: dict[Path, Path] = {(1, 1, 3): (1, 1, 1), (1, 1, 4): (1, 1, 2), (2, 1, 3): (2, 1, 1)}
LENGTHS = struct.Struct("=I16xH").unpack_from  # of a message, and of its first attribute


class Shape(Layout):
    """A precompiled parser for conntrack netlink messages that have the same attribute layout.

    ``order(unpack(data, offset))`` returns only the values that change, from the counters to the mark.
    """

    def __init__(self, message: bytes, key: bytes) -> None:
        """Learn the layout of a message. Raises OSError if it is malformed."""
        super().__init__(message, _VALUES, _IPV6)
        self._unpack_all, self._order_all = self.picker(list(_VALUES))
        self.unpack, self.order = self.picker(list(_VALUES)[7:15])
        self.length = len(message)
        self.marking_head = conntrack.marking_head(message[FAMILY], key)

    def read(self, message: bytes) -> tuple[Any, ...]:
        return self._order_all(self._unpack_all(message))


def version_of(way: Way) -> int:
    return 4 if len(way[1]) == 4 else 6


def encode_way(way: Way) -> bytes:
    return conntrack.encode_tuple(*way)


def decode_way(data: bytes) -> Way:
    """Decode a conntrack tuple attribute into a 5-tuple. The protocol must have ports."""
    parts = attributes(data)
    source, destination = attributes(parts[ADDRESSES]).values()
    protocol, source_port, port = map(int.from_bytes, attributes(parts[PROTOCOL]).values())
    return protocol, source, source_port, destination, port

"""What is kept of a connection, whoever has told of it."""

from __future__ import annotations

import msgspec

from apis.flow.record import Flow
from apis.structs import plain_stores

# One direction: protocol, source, its port, destination, its port. Addresses are 4 or 16 bytes.
Way = tuple[int, bytes, int, bytes, int]
# Packets and bytes (from the IP header on) of the client, then of the server.
Counts = tuple[int, int, int, int]

NOTHING: Counts = (0, 0, 0, 0)
CLOSED = frozenset(("TIME_WAIT", "CLOSE"))


def reverse(way: Way) -> Way:
    return way[0], way[3], way[4], way[1], way[2]


@plain_stores
class Connection(msgspec.Struct, eq=False, gc=False):
    asked: Way  # as its first packet came to the bridge
    endpoint: bytes  # where that went, which differs for a Service
    port: int
    start: float  # by the monotonic clock
    counts: Counts = NOTHING
    state: str = ""  # of TCP, by Linux's names
    changed: float = 0.0  # when that was last noticed
    allowed: bool | None = None  # None: not looked at yet
    names: Flow | None = None  # what all of its records say, shared with similar ones; None: it has none
    gone: bool = False
    # For whoever polls: the last poll that had it, and bytes that stay the same while it is silent.
    poll: int = 0
    sign: bytes = b""

    def end(self) -> None:
        self.gone = True

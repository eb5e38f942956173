"""The exporter's state for one connection, common to all sources."""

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
    asked: Way  # the original 5-tuple
    endpoint: bytes  # the destination after DNAT
    port: int
    start: float  # by the monotonic clock
    counts: Counts = NOTHING
    state: str = ""  # of TCP, by Linux's names
    changed: float = 0.0  # when a change was last seen
    allowed: bool | None = None  # None until checked
    names: Flow | None = None  # record template, shared with similar connections; None if not exported
    gone: bool = False
    # The last poll that saw it, and a fingerprint that is constant while it is idle.
    poll: int = 0
    sign: bytes = b""

    def end(self) -> None:
        self.gone = True

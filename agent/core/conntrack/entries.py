"""Conntrack entries, and the interfaces of the tables that hold them and of the checks that judge them."""

from __future__ import annotations

import enum
import sys
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from typing import Protocol

import msgspec

from agent.datapath.pipeline import registers as r
from agent.net.protocols import PROTO_SCTP, PROTO_TCP

HOST_ZONE = 0
BRIDGE_ZONES = frozenset(r.ZONE.values())  # without those for source NAT
ANSWERED = 2  # a bit of the status (IPS_SEEN_REPLY)
SYN_SENT, ESTABLISHED, LAST_ACK, CLOSED = 1, 3, 6, 8  # TCP states, as Linux numbers them

_SOURCE = r.CONN_SOURCE.mask & ~r.ENDED_MARK.mask

Key = tuple[int, int, bytes, int, bytes, int]


class Entry(msgspec.Struct, gc=False):
    """One tracked connection, with packed addresses.

    The destination is translated to ``responder``, and the source to ``reply_to``. For ICMP, ``source_port``
    is the ID, and ``port`` is the type in the high byte and the code in the low one.
    """

    zone: int
    protocol: int
    source: bytes
    source_port: int
    destination: bytes
    port: int
    responder: bytes
    responder_port: int
    reply_to: bytes
    mark: int = 0
    status: int = 0
    tcp_state: int = 0
    labels: bytes = b""

    @property
    def key(self) -> Key:
        return self.zone, self.protocol, self.source, self.source_port, self.destination, self.port

    @property
    def version(self) -> int:
        return 4 if len(self.source) == 4 else 6

    @property
    def origin(self) -> int:
        """The kind of port at which the connection entered the bridge, or 0 if a policy has denied it."""
        return self.mark & _SOURCE

    @property
    def is_stream(self) -> bool:
        """Whether the peers share state, so that the connection breaks if it gets other addresses."""
        return self.protocol in (PROTO_TCP, PROTO_SCTP) and bool(self.status & ANSWERED)

    @property
    def is_open_tcp(self) -> bool:
        return self.protocol == PROTO_TCP and self.is_stream and self.tcp_state < LAST_ACK

    def label(self, bits: r.Bits) -> int:
        return (int.from_bytes(self.labels, sys.byteorder) & bits.mask) >> bits.first


class Correction(enum.IntEnum):
    """What happens to an invalid entry. If checks disagree, the higher value wins."""

    DELETE = 1  # the next packet begins a new connection
    END = 2  # packets are dropped in both directions, and TCP peers get a reset


Judge = Callable[[Entry], Correction | None]  # returns None for a valid entry; must be quick


class Check(Protocol):
    """A feature's definition of valid entries."""

    def judge(self) -> Judge | None:
        """Return a function for the current state, or None if there is nothing to judge by.

        The function may cache. Its corrections are applied only if a later function confirms them.
        """


class Table(Protocol):
    """A conntrack table. The methods raise OSError, and ignore entries that are gone."""

    def scan(self, addresses: Collection[bytes] = ()) -> AsyncGenerator[list[Entry], None]:
        """Yield the entries in small batches. With ``addresses``, entries without one may be left out."""

    async def delete(self, entries: Sequence[Entry]) -> int:
        """Return the number of deleted entries."""

    async def mark_ended(self, entries: Sequence[Entry]) -> None: ...

"""Receive the conntrack entries that the kernel deletes because a TCP reset was their first reply.

Such an entry exists for one round trip, so a poll almost never lists it. The kernel sends an event for every
deleted entry, and a socket filter discards all others. An event has no labels, and so names no policy rule.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from agent.features.flowexport.connection import Counts, Way
from agent.features.flowexport.entries import decode_way
from agent.features.flowexport.metrics import Loss, Losses
from agent.host import conntrack, netlink_framing
from agent.host.netlink_framing import attributes
from agent.host.sockets import attach_filter
from apis.flow.outcome import SYN_SIZE, TCP
from runtime import log

logger = log.get(__name__)

BUFFER = 8 << 20  # bytes; the kernel doubles it
MAX_EVENTS = 20_000  # in one poll; more than the buffer holds

_SYN_TIMEOUT = Path("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_syn_sent")
_DESTROY_GROUP = 1 << 2  # NFNLGRP_CONNTRACK_DESTROY
_SO_RCVBUFFORCE = 33
_STATUS, _TIMEOUT, _SENT, _RECEIVED, _TIMESTAMP = 3, 7, 9, 10, 20  # attributes (CTA_… in Linux)
_PACKETS, _BYTES, _START = 1, 2, 1  # nested in them
_SEEN_REPLY = 2  # a bit of the status

# Classic BPF. Loading from these two offsets finds the attribute X at offset A, or nested in the one at A.
_SET_A, _SET_X, _COPY_TO_X, _LOAD, _LOAD_AT_X = 0x00, 0x01, 0x07, 0x20, 0x40
_IF_EQUAL, _IF_BITS, _RETURN = 0x15, 0x45, 0x06
_FIND, _FIND_NESTED = 0xFFFFF000 + 12, 0xFFFFF000 + 16
_DISCARD = (_RETURN, 0, 0, 0)
_FILTER = [
    # The status says that there was no reply,
    (_SET_A, 0, 0, conntrack.HEADERS), (_SET_X, 0, 0, _STATUS), (_LOAD, 0, 0, _FIND),
    (_IF_EQUAL, 0, 1, 0), _DISCARD,
    (_COPY_TO_X, 0, 0, 0), (_LOAD_AT_X, 0, 0, 4), (_IF_BITS, 0, 1, _SEEN_REPLY), _DISCARD,
    # and yet one reply was counted.
    (_SET_A, 0, 0, conntrack.HEADERS), (_SET_X, 0, 0, _RECEIVED), (_LOAD, 0, 0, _FIND),
    (_IF_EQUAL, 0, 1, 0), _DISCARD,
    (_SET_X, 0, 0, _PACKETS), (_LOAD, 0, 0, _FIND_NESTED), (_IF_EQUAL, 0, 1, 0), _DISCARD,
    (_COPY_TO_X, 0, 0, 0), (_LOAD_AT_X, 0, 0, 8), (_IF_EQUAL, 1, 0, 1), _DISCARD,
    (_RETURN, 0, 0, 0xFFFF),
]  # fmt: skip


class Refusal(NamedTuple):
    original: Way
    reply: Way
    zone: int
    mark: int
    counts: Counts
    stamp: int  # of the entry's start, in nanoseconds; 0 if unknown
    message: bytes


class Refusals:
    """Events wait in the socket's buffer until the next poll reads them."""

    def __init__(self, losses: Losses) -> None:
        self._losses = losses
        self._socket: socket.socket | None = None
        self._syn_timeout = 0
        self._problem = ""

    def listen(self) -> None:
        """Subscribe to the events, if that is still needed. A failure is logged, and polls continue."""
        try:
            self._syn_timeout = int(_SYN_TIMEOUT.read_text())
            if self._socket is None:
                self._socket = sock = netlink_framing.open_socket(netlink_framing.NETFILTER, timeout=0)
                attach_filter(sock, _FILTER)
                sock.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, BUFFER)
                sock.bind((0, _DESTROY_GROUP))
            self._problem = ""
        except OSError as error:
            self.close()
            if str(error) != self._problem:
                logger.warning(
                    "Failed to watch conntrack, so refused connections are not exported: %s", error
                )
            self._problem = str(error)

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def read(self) -> Iterator[Refusal]:
        """Yield the refusals since the last call, of all zones. Does not block. Raises OSError."""
        for _ in range(MAX_EVENTS):
            if self._socket is None:
                return
            try:
                message = self._socket.recv(1 << 12)
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                self._losses.count(Loss.REFUSED)
                continue
            if refusal := self._parse(message):
                yield refusal

    def _parse(self, message: bytes) -> Refusal | None:
        found = attributes(message[conntrack.HEADERS :])
        transport = attributes(attributes(found[conntrack.ORIGINAL])[conntrack.PROTOCOL])
        if transport[conntrack.PROTOCOL_NUMBER][0] != TCP:
            return None
        original, reply = decode_way(found[conntrack.ORIGINAL]), decode_way(found[conntrack.REPLY])
        sent, received = attributes(found[_SENT]), attributes(found[_RECEIVED])
        packets, octets = int.from_bytes(sent[_PACKETS]), int.from_bytes(sent[_BYTES])
        # An established connection that has lost its entry gets a new one with its next packet, which a reset
        # deletes too. That entry has a longer timeout than one for a SYN. Older kernels do not report it.
        if _TIMEOUT in found:
            began_with_syn = int.from_bytes(found[_TIMEOUT]) <= self._syn_timeout
        else:
            began_with_syn = octets == packets * SYN_SIZE[4 if len(original[1]) == 4 else 6]
        if not began_with_syn:
            return None
        zone, mark = (int.from_bytes(found.get(each, b"")) for each in (conntrack.ZONE, conntrack.MARK))
        stamp = int.from_bytes(attributes(found.get(_TIMESTAMP, b"")).get(_START, b""))
        counts = packets, octets, 1, int.from_bytes(received[_BYTES])
        return Refusal(original, reply, zone, mark, counts, stamp, message)

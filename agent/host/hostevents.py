"""Subscribe to the kernel's rtnetlink and nftables change events, and parse the few fields needed.

Call ``open_…`` in the netlink thread, whose network namespace they watch. They raise OSError.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum

from agent.host import netlink_framing as framing

LONGEST = 1 << 16  # bytes per read of nftables events
ENOUGH = 48  # bytes read per rtnetlink message; enough to include a neighbor's address

_NFTABLES = 7  # NFNLGRP_NFTABLES
_ADD_MEMBERSHIP = 1
_RECEIVE_BUFFER_FORCE = 33  # SO_RCVBUFFORCE, beyond net.core.rmem_max
_BUFFER = 16 << 20  # bytes, at most: the agent's own changes come back, with a message for each element
# RTMGRP_LINK, RTMGRP_NEIGH, addresses, routes and rules of both versions of IP.
_GROUPS = 0x1 | 0x4 | 0x10 | 0x100 | 0x40 | 0x400 | 0x80 | 0x40000

_FIXED = struct.Struct("=4xHH4xI8B")  # type, flags, port, and what follows the header
_NAME = framing.HEADER.size + 8  # the table's name, after nfnetlink's header and the first attribute's
_OURS = b"antrea"
FAMILIES = {1: "inet", 2: "ip", 3: "arp", 5: "netdev", 7: "bridge", 10: "ip6"}
_NEIGHBOR = 32  # where a neighbour's address begins


class Kind(Enum):
    LINK = "link"
    ADDRESS = "address"
    ROUTE = "route"
    NEIGHBOR = "neighbour"
    RULE = "rule"


_KINDS = {
    16: Kind.LINK, 17: Kind.LINK, 20: Kind.ADDRESS, 21: Kind.ADDRESS, 24: Kind.ROUTE, 25: Kind.ROUTE,
    28: Kind.NEIGHBOR, 29: Kind.NEIGHBOR, 32: Kind.RULE, 33: Kind.RULE,
}  # fmt: skip
_SIZES = {socket.AF_INET: 4, socket.AF_INET6: 16}


@dataclass(frozen=True, slots=True)
class Event:
    """An rtnetlink change event. Fields that do not apply to its kind are 0 or empty."""

    kind: Kind
    port: int  # the netlink port of the originating process; 0 for the kernel
    gone: bool = False
    replaced: bool = False  # the route replaced another, which gets no event of its own
    device: int = 0
    scope: int = 0  # of an IPv6 address
    table: int = 0  # of a route or a rule, below 256
    maker: int = 0  # the protocol number of a route
    neighbor: bytes = b""


def read_event(data: bytes) -> Event | None:
    """Parse the first ``ENOUGH`` bytes of an rtnetlink message; return None for unrelated messages."""
    if len(data) < _FIXED.size:
        return None
    number, flags, port, family, *rest = _FIXED.unpack_from(data)
    kind = _KINDS.get(number)
    if kind is None:
        return None
    gone = bool(number & 1)  # RTM_DEL… are odd
    if kind is Kind.ROUTE:
        return Event(kind, port, gone, bool(flags & framing.REPLACE), table=rest[3], maker=rest[4])
    if kind is Kind.RULE:
        return Event(kind, port, gone, table=rest[3])
    (device,) = struct.unpack_from("=I", data, _FIXED.size - 4)
    if kind is Kind.NEIGHBOR:
        address = data[_NEIGHBOR : _NEIGHBOR + _SIZES.get(family, 0)]
        return Event(kind, port, gone, device=device, neighbor=address)
    ipv6_address = kind is Kind.ADDRESS and family == socket.AF_INET6
    return Event(kind, port, gone, device=device, scope=rest[2] if ipv6_address else 0)


def changed_tables(data: bytes) -> Iterator[tuple[str, int]]:
    """Yield the name ("inet antrea") and the writer's netlink port for each of the agent's tables
    in an nfnetlink datagram. Other programs' tables, which change constantly, are skipped.
    """
    if _OURS not in data:
        return
    last = b""
    for offset, (length, _, _, _, port) in framing.headers(data):
        start = offset + _NAME
        if data.startswith(_OURS, start, offset + length) and not (last and data.startswith(last, start)):
            name = data[start : offset + length].partition(b"\0")[0]
            last = name + b"\0"
            family = FAMILIES.get(data[offset + framing.HEADER.size], "?")
            yield f"{family} {name.decode(errors='replace')}", port


def open_tables() -> socket.socket:
    sock = framing.open_socket(framing.NETFILTER, timeout=0)
    try:
        sock.bind((0, 0))
        sock.setsockopt(socket.SOL_SOCKET, _RECEIVE_BUFFER_FORCE, _BUFFER)
        sock.setsockopt(framing.SOL_NETLINK, _ADD_MEMBERSHIP, _NFTABLES)
    except OSError:
        sock.close()
        raise
    return sock


def open_network() -> socket.socket:
    """Open a socket for rtnetlink events."""
    sock = framing.open_socket(socket.NETLINK_ROUTE, timeout=0)
    try:
        sock.bind((0, _GROUPS))
    except OSError:
        sock.close()
        raise
    return sock

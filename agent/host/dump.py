"""Dump the kernel's addresses, routes and neighbors.

pyroute2 0.9 takes 0.14 ms per entry, and a Node has thousands with kube-proxy in IPVS mode or in a large
cluster. Parsing only the needed fields is 30 times as fast.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
import struct
from contextlib import suppress

import msgspec

from agent.host import netlink_framing as framing
from agent.host.netlink_framing import FAMILY
from agent.net.model import IPAddress, IPNetwork

_GET_ADDRESSES, _GET_ROUTES, _GET_NEIGHBORS = 22, 26, 30  # RTM_GETADDR, RTM_GETROUTE, RTM_GETNEIGH
_STRICT = 12  # NETLINK_GET_STRICT_CHK: the kernel filters by table or device
_NEIGHBOR = struct.Struct("=B3xIH2x")  # family, device, state
_TRIES = 5

_TENTATIVE, _FAILED = 0x40, 0x08  # IFA_F_TENTATIVE, IFA_F_DADFAILED

MAIN = 254  # the main routing table
FOREVER = 0xFFFFFFFF  # an infinite address lifetime

Message = tuple[bytes, dict[int, bytes]]  # the fixed part, attributes by number


class HostAddress(msgspec.Struct, frozen=True):
    ip: IPAddress
    prefix_length: int
    device: int  # interface index
    usable: bool = True  # false until duplicate address detection succeeds
    left: int = FOREVER  # seconds until the kernel removes it


class TableRoute(msgspec.Struct, frozen=True):
    """A route in a routing table. ``via`` is None for an on-link destination."""

    destination: IPNetwork
    via: IPAddress | None
    device: int


def read_addresses(device: int = 0) -> list[HostAddress]:
    """Return the addresses of the interface with this index, or of all. Raises OSError."""
    found = []
    request = framing.ADDRESS.pack(0, 0, 0, 0, device)
    for head, attributes in read_messages(_GET_ADDRESSES, request, framing.ADDRESS.size):
        _, length, flags, _, index = framing.ADDRESS.unpack(head)
        if device not in (0, index):
            continue
        if 8 in attributes:  # IFA_FLAGS
            (flags,) = struct.unpack("=I", attributes[8])
        packed = attributes.get(2) or attributes[1]  # IFA_LOCAL, else IFA_ADDRESS (may be the peer's)
        usable = not flags & (_TENTATIVE | _FAILED)
        left = struct.unpack_from("=I", attributes[6], 4)[0] if 6 in attributes else FOREVER  # IFA_CACHEINFO
        found.append(HostAddress(ipaddress.ip_address(packed), length, index, usable, left))
    return found


def read_table(version: int, table: int, protocol: int = 0) -> set[TableRoute]:
    """Return the unicast routes of a table below 256, optionally of one ``protocol``. Raises OSError."""
    found = set()
    request = framing.ROUTE.pack(FAMILY[version], 0, 0, 0, table, protocol, 0, 0, 0)
    for head, attributes in read_messages(_GET_ROUTES, request, framing.ROUTE.size):
        family, length, _, _, number, maker, _, kind, flags = framing.ROUTE.unpack(head)
        if family != FAMILY[version] or number != table or kind != 1 or flags & 0x200:  # RTM_F_CLONED
            continue
        if protocol and maker != protocol:
            continue
        destination = attributes.get(1, bytes(4 if version == 4 else 16))  # RTA_DST
        via = attributes.get(5)  # RTA_GATEWAY
        (device,) = struct.unpack("=I", attributes.get(4, bytes(4)))  # RTA_OIF
        network = ipaddress.ip_network((destination, length))
        found.add(TableRoute(network, ipaddress.ip_address(via) if via else None, device))
    return found


def read_route_mtus(version: int, table: int) -> set[int]:
    """Return the MTUs of the routes of a table below 256, with 0 for a route without one. Raises OSError."""
    request = framing.ROUTE.pack(FAMILY[version], 0, 0, 0, table, 0, 0, 0, 0)
    found = set()
    for head, attributes in read_messages(_GET_ROUTES, request, framing.ROUTE.size):
        if framing.ROUTE.unpack(head)[4] == table:
            metrics = framing.attributes(attributes.get(8, b""))  # RTA_METRICS
            found.add(struct.unpack("=I", metrics.get(2, bytes(4)))[0])  # RTAX_MTU
    return found


def read_neighbors(version: int, device: int, state: int) -> dict[IPAddress, str]:
    """Return the MAC addresses of a device's neighbors in this state (NUD_*), by IP. Raises OSError."""
    found = {}
    request = _NEIGHBOR.pack(FAMILY[version], 0, 0)
    for head, attributes in read_messages(_GET_NEIGHBORS, request, _NEIGHBOR.size):
        family, index, actual = _NEIGHBOR.unpack(head)
        if (family, index) == (FAMILY[version], device) and actual & state:  # 1 is NDA_DST, 2 is NDA_LLADDR
            found[ipaddress.ip_address(attributes[1])] = attributes.get(2, b"").hex(":")
    return found


def read_messages(
    kind: int, request: bytes, fixed: int, protocol: int = socket.NETLINK_ROUTE
) -> list[Message]:
    """Return a consistent dump. A message has ``fixed`` bytes before its attributes. Raises OSError."""
    for _ in range(_TRIES):
        messages, interrupted = _ask(kind, request, fixed, protocol)
        if not interrupted:
            return messages
    raise OSError(errno.EINTR, "The kernel's tables change faster than they can be read")


def _ask(kind: int, request: bytes, fixed: int, protocol: int) -> tuple[list[Message], bool]:
    messages: list[Message] = []
    interrupted = False
    with framing.open_socket(protocol) as sock:
        with suppress(OSError):  # before Linux 4.20 the kernel sends everything
            sock.setsockopt(framing.SOL_NETLINK, _STRICT, 1)
        sock.send(framing.message(kind, framing.REQUEST | framing.DUMP, 1, request))
        while True:
            data = sock.recv(1 << 17)
            for offset, (length, answer, flags, _, _) in framing.headers(data):
                interrupted |= bool(flags & framing.DUMP_INTERRUPTED)
                if answer in (framing.ERROR, framing.DONE):
                    code = framing.error_code(data, offset)
                    if code not in (0, errno.ENOENT):  # no such table: it is empty
                        raise OSError(code, os.strerror(code))
                    return messages, interrupted
                body = data[offset + framing.HEADER.size : offset + length]
                messages.append((body[:fixed], framing.attributes(body[fixed:])))

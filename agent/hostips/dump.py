"""Addresses and routes as the kernel has them.

pyroute2 takes 0.14 ms for each (measured with 0.9), and a node has thousands where kube-proxy uses IPVS or
the cluster is large. These few fields are read 30 times as fast.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
import struct
from contextlib import suppress

import msgspec

from agent.model import IPAddress, IPNetwork
from agent.nodes.gateway import FAMILY

_GET_ADDRESSES, _GET_ROUTES = 22, 26  # RTM_GETADDR, RTM_GETROUTE
_REQUEST_DUMP = 0x301
_ERROR, _DONE = 2, 3
_INTERRUPTED = 0x10
_STRICT = (270, 12)  # SOL_NETLINK, NETLINK_GET_STRICT_CHK: the kernel itself looks at the table
_ADDRESS = struct.Struct("=BBBBI")
_ROUTE = struct.Struct("=BBBBBBBBI")
_HEADER = struct.Struct("=IHHII")
_TRIES = 5

_TENTATIVE, _FAILED = 0x40, 0x08  # IFA_F_TENTATIVE, IFA_F_DADFAILED

MAIN = 254  # the routing table that everybody uses
FOREVER = 0xFFFFFFFF  # as the kernel counts seconds

Message = tuple[bytes, dict[int, bytes]]  # the fixed part, attributes by number


class HostAddress(msgspec.Struct, frozen=True):
    ip: IPAddress
    prefix_length: int
    device: int  # its index
    usable: bool = True  # not while the kernel finds out whether another host has it
    left: int = FOREVER  # seconds until the kernel removes it


class TableRoute(msgspec.Struct, frozen=True):
    """``via`` None: the destination is on the link itself."""

    destination: IPNetwork
    via: IPAddress | None
    device: int


def read_addresses() -> list[HostAddress]:
    """Raises OSError."""
    found = []
    for head, attributes in _dump(_GET_ADDRESSES, _ADDRESS.pack(0, 0, 0, 0, 0), _ADDRESS.size):
        _, length, flags, _, index = _ADDRESS.unpack(head)
        if 8 in attributes:  # IFA_FLAGS
            (flags,) = struct.unpack("=I", attributes[8])
        packed = attributes.get(2) or attributes[1]  # IFA_LOCAL, IFA_ADDRESS: on a cable the other end's
        usable = not flags & (_TENTATIVE | _FAILED)
        left = struct.unpack_from("=I", attributes[6], 4)[0] if 6 in attributes else FOREVER  # IFA_CACHEINFO
        found.append(HostAddress(ipaddress.ip_address(packed), length, index, usable, left))
    return found


def read_table(version: int, table: int, protocol: int = 0) -> set[TableRoute]:
    """The unicast routes of a routing table below 256; with ``protocol`` those that whoever has this number
    made. Raises OSError."""
    found = set()
    request = _ROUTE.pack(FAMILY[version], 0, 0, 0, table, protocol, 0, 0, 0)
    for head, attributes in _dump(_GET_ROUTES, request, _ROUTE.size):
        family, length, _, _, number, maker, _, kind, flags = _ROUTE.unpack(head)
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


def _dump(kind: int, request: bytes, fixed: int) -> list[Message]:
    for _ in range(_TRIES):
        messages, interrupted = _ask(kind, request, fixed)
        if not interrupted:
            return messages
    raise OSError(errno.EINTR, "The kernel's tables change faster than they can be read")


def _ask(kind: int, request: bytes, fixed: int) -> tuple[list[Message], bool]:
    messages: list[Message] = []
    interrupted = False
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as sock:
        with suppress(OSError):  # before Linux 4.20 the kernel sends everything
            sock.setsockopt(*_STRICT, 1)
        sock.settimeout(5)
        sock.send(_HEADER.pack(_HEADER.size + len(request), kind, _REQUEST_DUMP, 1, 0) + request)
        while True:
            data = sock.recv(1 << 17)
            offset = 0
            while offset < len(data):
                length, answer, flags, _, _ = _HEADER.unpack_from(data, offset)
                interrupted |= bool(flags & _INTERRUPTED)
                start = offset + _HEADER.size
                if answer in (_ERROR, _DONE):
                    (code,) = struct.unpack_from("=i", data, start)
                    if -code not in (0, errno.ENOENT):  # no such table: it is empty
                        raise OSError(-code, os.strerror(-code))
                    return messages, interrupted
                end = offset + length
                messages.append((data[start : start + fixed], _attributes(data, start + fixed, end)))
                offset += length + 3 & ~3


def _attributes(data: bytes, offset: int, end: int) -> dict[int, bytes]:
    found = {}
    while offset + 4 <= end:
        length, number = struct.unpack_from("=HH", data, offset)
        if length < 4:
            break
        found[number & 0x3FFF] = data[offset + 4 : offset + length]
        offset += length + 3 & ~3
    return found

"""Netlink sockets, message headers and attributes, for the clients for which pyroute2 is too slow."""

from __future__ import annotations

import errno
import secrets
import socket
import struct
from collections.abc import Iterator

NETFILTER, GENERIC = 12, 16  # NETLINK_*
SOL_NETLINK = 270
REQUEST, ACK, DUMP_INTERRUPTED, DUMP = 0x01, 0x04, 0x10, 0x300  # NLM_F_*
REPLACE, EXCLUSIVE, CREATE = 0x100, 0x200, 0x400  # NLM_F_* of a request for a new object
ERROR, DONE = 2, 3  # message types
NESTED = 0x8000  # a flag in an attribute's type
FAMILY = {4: socket.AF_INET, 6: socket.AF_INET6}  # by IP version

HEADER = struct.Struct("=IHHII")  # length, type, flags, sequence, port
ATTRIBUTE = struct.Struct("=HH")  # length, type
ADDRESS = struct.Struct("=BBBBI")  # struct ifaddrmsg
ROUTE = struct.Struct("=BBBBBBBBI")  # struct rtmsg

# The ports from which this process changes routes. The kernel's default, the PID, is 1 both for the agent
# in its container and for the socket that systemd opens for systemd-networkd.
_FIRST_PORT = (1 << 30) + (secrets.randbits(22) << 8)
OWN_PORTS = range(_FIRST_PORT, _FIRST_PORT + 256)

Attributes = dict[int, bytes]


def open_socket(protocol: int, timeout: float = 5.0) -> socket.socket:
    """Return an unbound netlink socket. A timeout of 0 makes it non-blocking."""
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, protocol)
    sock.settimeout(timeout)
    return sock


def bind_own_port(sock: socket.socket) -> None:
    """Bind one of ``OWN_PORTS``, so that events identify this socket's changes. Raises OSError."""
    for port in OWN_PORTS:
        try:
            sock.bind((port, 0))
            return
        except OSError as error:
            if error.errno != errno.EADDRINUSE or port == OWN_PORTS[-1]:
                raise


def message(kind: int, flags: int, sequence: int, body: bytes) -> bytes:
    return HEADER.pack(HEADER.size + len(body), kind, flags, sequence, 0) + body


def request(kind: int, flags: int, body: bytes) -> tuple[int, bytes]:
    """Send one rtnetlink request. Return its errno (0 for success) and the reply's body. Raises OSError."""
    with open_socket(socket.NETLINK_ROUTE) as sock:
        bind_own_port(sock)
        sock.send(message(kind, REQUEST | ACK | flags, 1, body))
        data = sock.recv(1 << 16)
    length, reply, *_ = HEADER.unpack_from(data)
    return (error_code(data), b"") if reply == ERROR else (0, data[HEADER.size : length])


def malformed() -> OSError:
    return OSError(errno.EBADMSG, "a netlink message has an invalid length")


def headers(data: bytes) -> Iterator[tuple[int, tuple[int, ...]]]:
    """Yield the offset and the ``HEADER`` fields of each message in a datagram. Raises OSError."""
    offset, end, unpack = 0, len(data), HEADER.unpack_from
    while offset < end:
        header = unpack(data, offset) if offset + HEADER.size <= end else (0,)
        if not HEADER.size <= header[0] <= end - offset:
            raise malformed()
        yield offset, header
        offset += header[0] + 3 & ~3


def error_code(data: bytes, offset: int = 0) -> int:
    """Return the errno of the ERROR or DONE message at ``offset``; 0 means success."""
    return -int(struct.unpack_from("=i", data, offset + HEADER.size)[0])


def attribute(kind: int, value: bytes) -> bytes:
    length = ATTRIBUTE.size + len(value)
    return ATTRIBUTE.pack(length, kind) + value + bytes(-length % 4)


def attributes(data: bytes) -> Attributes:
    """Return the values of consecutive attributes by type, without the type's flag bits."""
    found, offset, last = {}, 0, len(data) - 4
    while offset <= last:
        length, kind = ATTRIBUTE.unpack_from(data, offset)
        if length < 4:
            break
        found[kind & 0x3FFF] = data[offset + 4 : offset + length]
        offset += length + 3 & ~3
    return found


def array(data: bytes) -> Iterator[bytes]:
    """Yield the values of consecutive attributes whose types have no meaning. Raises OSError."""
    offset = 0
    while offset + ATTRIBUTE.size <= len(data):
        length, _ = ATTRIBUTE.unpack_from(data, offset)
        if not ATTRIBUTE.size <= length <= len(data) - offset:
            raise malformed()
        yield data[offset + ATTRIBUTE.size : offset + length]
        offset += length + 3 & ~3

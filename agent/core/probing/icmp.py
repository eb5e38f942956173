"""Send ICMP echo requests, and read the replies with the kernel's receive times."""

from __future__ import annotations

import secrets
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from agent.host.sockets import attach_filter
from agent.net.frame import checksum

NONCE_SIZE = 8
_SO_SNDBUFFORCE, _SO_RCVBUFFORCE, _SO_TIMESTAMPNS = 32, 33, 35
_IP_MTU_DISCOVER, _IPV6_MTU_DISCOVER, _IPV6_DONTFRAG = 10, 23, 62
_PMTUDISC_PROBE = 3  # never fragment, and ignore the path MTU that the kernel has learned
_IP_HEADER = {4: 20, 6: 40}
_BUFFER = 4 << 20  # bytes; replies stay queued for a second, and requests until a neighbor is resolved
_MAX_READS = 2000
_REQUEST, _REPLY = {4: 8, 6: 128}, {4: 0, 6: 129}
_ECHO = struct.Struct(f"!BBHHHI{NONCE_SIZE}s")  # type, code, checksum, ID, sequence, cookie, nonce
_TIMESPEC = struct.Struct("ll")


class Reply(NamedTuple):
    source: str
    nonce: bytes
    time_ns: int  # 0 without timestamps


class EchoSocket:
    """A raw socket for one IP family. The kernel queues only packets that carry its random cookie."""

    def __init__(self, version: int, *, timestamps: bool = True) -> None:
        """Raises OSError, for example without CAP_NET_RAW. ``timestamps`` slow all the Node's packets."""
        self._version = version
        self._id, self._cookie = secrets.randbits(16), secrets.randbits(32)
        if version == 4:
            self._socket = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)
            self._socket.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _PMTUDISC_PROBE)
        else:
            self._socket = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
            self._socket.setsockopt(socket.IPPROTO_IPV6, _IPV6_MTU_DISCOVER, _PMTUDISC_PROBE)
            self._socket.setsockopt(socket.IPPROTO_IPV6, _IPV6_DONTFRAG, 1)
        self._socket.setblocking(False)
        self._attach_filter()
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, timestamps)
        for option in (socket.SO_SNDBUF, socket.SO_RCVBUF, _SO_SNDBUFFORCE, _SO_RCVBUFFORCE):
            with suppress(PermissionError):  # in a user namespace, the system's maximum applies
                self._socket.setsockopt(socket.SOL_SOCKET, option, _BUFFER)

    def _attach_filter(self) -> None:
        program = (
            (0xB1 if self._version == 4 else 0x01, 0, 0, 0),  # X = the offset of the ICMP header
            (0x50, 0, 0, 0),  # load the type
            (0x15, 0, 3, _REPLY[self._version]),
            (0x40, 0, 0, 8),  # load the cookie
            (0x15, 0, 1, self._cookie),
            (0x06, 0, 0, 0xFFFF),  # accept
            (0x06, 0, 0, 0),  # drop
        )
        attach_filter(self._socket, list(program))

    def request(self, sequence: int, nonce: bytes, size: int = 0) -> bytes:
        """Build a request, padded to an IP packet of ``size``. In IPv6, the kernel sets the checksum."""
        kind, rest = _REQUEST[self._version], (self._id, sequence & 0xFFFF, self._cookie, nonce)
        request = _ECHO.pack(kind, 0, checksum(_ECHO.pack(kind, 0, 0, *rest)), *rest)
        return request.ljust(size - _IP_HEADER[self._version], b"\0")

    def send(self, address: str, request: bytes) -> None:
        """Raises OSError."""
        self._socket.sendto(request, (address, 0))

    def replies(self) -> Iterator[Reply]:
        """Yield the queued replies, without waiting."""
        for _ in range(_MAX_READS):
            try:
                data, ancillary, _, source = self._socket.recvmsg(128, socket.CMSG_SPACE(_TIMESPEC.size))
            except BlockingIOError:
                return
            seconds, nanoseconds = _TIMESPEC.unpack(ancillary[0][2]) if ancillary else (0, 0)
            end = _ECHO.size + (4 * (data[0] & 0xF) if self._version == 4 else 0)
            yield Reply(source[0], data[end - NONCE_SIZE : end], seconds * 10**9 + nanoseconds)

    def fileno(self) -> int:
        return self._socket.fileno()

    def close(self) -> None:
        self._socket.close()

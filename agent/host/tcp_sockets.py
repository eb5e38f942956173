"""List and abort the TCP connections of the host's processes (sock_diag). All functions block."""

from __future__ import annotations

import errno
import os
import socket
import struct

import msgspec

from agent.host import netlink_framing as framing
from agent.host.dump import read_messages

_SOCK_DIAG = 4  # NETLINK_SOCK_DIAG
_LIST, _DESTROY = 20, 21  # SOCK_DIAG_BY_FAMILY, SOCK_DESTROY
_TIME_WAIT, _CLOSE, _LISTEN = 6, 7, 10
_STATES = 0xFFF & ~(1 << _TIME_WAIT | 1 << _CLOSE)
_REQUEST = struct.Struct("=BBxxI48s")  # struct inet_diag_req_v2: family, protocol, states, socket ID
_MESSAGE = struct.Struct("=BBxx48s20x")  # struct inet_diag_msg: family, state, socket ID
_ID = struct.Struct("!HH16s16s4x8s")  # struct inet_diag_sockid: ports, addresses, cookie
_MAPPED = bytes(10) + b"\xff\xff"


class Connection(msgspec.Struct, frozen=True, gc=False):
    """A connected socket, with packed addresses. IPv4-mapped addresses are converted to IPv4."""

    local: bytes
    local_port: int
    remote: bytes
    remote_port: int
    has_listener: bool  # on its local address and port
    cookie: bytes  # unique until the next boot
    family: int
    socket_id: bytes


def connections() -> list[Connection]:
    """Raises OSError."""
    sockets, listeners = [], set()
    for family in framing.FAMILY.values():
        request = _REQUEST.pack(family, socket.IPPROTO_TCP, _STATES, b"")
        for head, _ in read_messages(_LIST, request, _MESSAGE.size, _SOCK_DIAG):
            _, state, socket_id = _MESSAGE.unpack(head)
            port, remote_port, local, remote, cookie = _ID.unpack(socket_id)
            local, remote = (
                each[:4] if family == socket.AF_INET else each.removeprefix(_MAPPED)
                for each in (local, remote)
            )
            if state == _LISTEN:
                listeners.add((local if any(local) else b"", port))
            else:
                sockets.append(((local, port, remote, remote_port), (cookie, family, socket_id)))
    return [
        Connection(*ends, ends[:2] in listeners or (b"", ends[1]) in listeners, *names)
        for ends, names in sockets
    ]


def abort(connection: Connection) -> None:
    """Close the socket if it still exists, and send its peer a reset. Raises OSError."""
    request = _REQUEST.pack(connection.family, socket.IPPROTO_TCP, _STATES, connection.socket_id)
    with framing.open_socket(_SOCK_DIAG) as sock:
        sock.send(framing.message(_DESTROY, framing.REQUEST | framing.ACK, 1, request))
        code = framing.error_code(sock.recv(4096))
    if code == errno.EOPNOTSUPP:
        raise OSError(
            code, "the kernel cannot close TCP connections, because it lacks CONFIG_INET_DIAG_DESTROY"
        )
    if code not in (0, errno.ENOENT, errno.ESTALE):
        raise OSError(code, f"cannot close a TCP connection: {os.strerror(code)}")

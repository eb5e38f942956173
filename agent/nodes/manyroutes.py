"""Changes many routes of the main table at once.

pyroute2 takes milliseconds for each. Here a hundred go to the kernel in one message, and a hundred answers
come back.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Sequence
from typing import TYPE_CHECKING

from agent.nodes.gateway import FAMILY

if TYPE_CHECKING:
    from agent.nodes.routes import Route

SCOPE_LINK = 253
ONLINK = 4  # RTNH_FONLINK
AT_ONCE = 100  # so many answers fit into a socket's buffer as every kernel has it

_MAIN_TABLE, _UNICAST = 254, 1
_NEW, _DELETE = 24, 25  # RTM_NEWROUTE, RTM_DELROUTE
_REQUEST_ANSWER, _CREATE_REPLACE = 0x05, 0x500
_ERROR = 2
_DESTINATION, _DEVICE, _GATEWAY = 1, 4, 5  # RTA_DST, RTA_OIF, RTA_GATEWAY
_HEAD = struct.Struct("=IHHII")  # length, type, flags, sequence, port
_ROUTE = struct.Struct("=BBBBBBBBI")
_ATTRIBUTE = struct.Struct("=HH")  # length, type


def change_routes(command: str, routes: Sequence[Route], gateway: int, protocol: int) -> list[int]:
    """Add (``replace``) or ``del`` these routes; for each, in their order, 0 or the error's number.

    ``gateway`` is the index of antrea-gw0. Blocks; for the netlink thread. Raises OSError.
    """
    codes: list[int] = []
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as sock:
        sock.settimeout(5)
        for start in range(0, len(routes), AT_ONCE):
            some = routes[start : start + AT_ONCE]
            sock.send(
                b"".join(
                    _message(command, number, route, gateway, protocol) for number, route in enumerate(some)
                )
            )
            codes += _answers(sock, len(some))
    return codes


def _message(command: str, number: int, route: Route, gateway: int, protocol: int) -> bytes:
    destination, via = route.destination, route.via
    family, length = FAMILY[destination.version], destination.prefixlen
    scope = flags = 0
    if destination.version == 4:
        scope = SCOPE_LINK if via is None else 0
        flags = ONLINK if via is not None and route.device == gateway else 0
    body = _ROUTE.pack(family, length, 0, 0, _MAIN_TABLE, protocol, scope, _UNICAST, flags)
    body += _attribute(_DESTINATION, destination.network_address.packed)
    body += _attribute(_DEVICE, struct.pack("=I", route.device))
    if via is not None:
        body += _attribute(_GATEWAY, via.packed)
    kind, how = (_DELETE, 0) if command == "del" else (_NEW, _CREATE_REPLACE)
    return _HEAD.pack(_HEAD.size + len(body), kind, _REQUEST_ANSWER | how, number, 0) + body


def _attribute(kind: int, value: bytes) -> bytes:
    """Addresses and numbers need no padding."""
    return _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value


def _answers(sock: socket.socket, count: int) -> list[int]:
    codes = [errno.EIO] * count
    missing = count
    while missing:
        data = sock.recv(1 << 16)
        offset = 0
        while offset < len(data):
            length, kind, _, number, _ = _HEAD.unpack_from(data, offset)
            if kind == _ERROR:
                codes[number] = -struct.unpack_from("=i", data, offset + _HEAD.size)[0]
                missing -= 1
            offset += length + 3 & ~3
    return codes

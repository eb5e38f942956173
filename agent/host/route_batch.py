"""Change routes of the main table in batches of 100, because pyroute2 takes milliseconds per route."""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Sequence

import msgspec

from agent.host import netlink_framing as framing
from agent.host.gateway import FAMILY
from agent.net.model import IPAddress, IPNetwork

SCOPE_LINK = 253
ONLINK = 4  # RTNH_FONLINK
AT_ONCE = 100  # this many replies fit in the default socket buffer of any kernel

_MAIN_TABLE, _UNICAST = 254, 1
_NEW, _DELETE = 24, 25  # RTM_NEWROUTE, RTM_DELROUTE
_DESTINATION, _DEVICE, _GATEWAY, _METRICS = 1, 4, 5, 8  # RTA_DST, RTA_OIF, RTA_GATEWAY, RTA_METRICS
_MTU = 2  # RTAX_MTU


class Route(msgspec.Struct, frozen=True):
    """A route in the main table. ``via`` is None for an on-link destination."""

    destination: IPNetwork
    via: IPAddress | None
    device: int  # interface index
    mtu: int = 0  # 0 for the device's


def change_routes(command: str, routes: Sequence[Route], gateway: int, protocol: int) -> list[int]:
    """Add (``replace``) or ``del`` these routes, and return an errno (0 for success) for each, in order.

    ``gateway`` is the index of antrea-gw0. Blocks, so call it in the netlink thread. Raises OSError.
    """
    codes: list[int] = []
    with framing.open_socket(socket.NETLINK_ROUTE) as sock:
        framing.bind_own_port(sock)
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
    body = framing.ROUTE.pack(family, length, 0, 0, _MAIN_TABLE, protocol, scope, _UNICAST, flags)
    body += framing.attribute(_DESTINATION, destination.network_address.packed)
    body += framing.attribute(_DEVICE, struct.pack("=I", route.device))
    if via is not None:
        body += framing.attribute(_GATEWAY, via.packed)
    if route.mtu:
        body += framing.attribute(_METRICS, framing.attribute(_MTU, struct.pack("=I", route.mtu)))
    kind, how = (_DELETE, 0) if command == "del" else (_NEW, framing.CREATE | framing.REPLACE)
    return framing.message(kind, framing.REQUEST | framing.ACK | how, number, body)


def _answers(sock: socket.socket, count: int) -> list[int]:
    codes = [errno.EIO] * count
    missing = count
    while missing:
        data = sock.recv(1 << 16)
        for offset, (_, kind, _, number, _) in framing.headers(data):
            if kind == framing.ERROR:
                codes[number] = framing.error_code(data, offset)
                missing -= 1
    return codes

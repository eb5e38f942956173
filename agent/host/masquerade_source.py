"""Predict the source address that the kernel's masquerading gives a packet.

It depends on the route's interface and next hop. Unlike a socket, masquerading ignores the route's ``src``.
"""

from __future__ import annotations

import sys
from ipaddress import ip_address, ip_network

from agent.host import netlink_framing as framing
from agent.host.dump import read_addresses
from agent.net.model import IPAddress

_GET_ROUTE = 26  # RTM_GETROUTE
_DESTINATION, _DEVICE, _GATEWAY, _SOURCE = 1, 4, 5, 7  # RTA_DST, RTA_OIF, RTA_GATEWAY, RTA_PREFSRC
_AS_CONFIGURED = 0x2000  # RTM_F_FIB_MATCH


def masquerade_source(destination: IPAddress) -> IPAddress | None:
    """Return the address for a destination, or None if it is unknown. Raises OSError.

    It is unknown without a route, and for an IPv6 route with ``src``, which hides the kernel's own choice.
    """
    if not (route := _route(destination)):
        return None
    if destination.version == 6:
        is_known = _SOURCE in route and _SOURCE not in _route(destination, _AS_CONFIGURED)
        return ip_address(route[_SOURCE]) if is_known else None
    next_hop = ip_address(route.get(_GATEWAY, destination.packed))
    assigned = read_addresses(int.from_bytes(route[_DEVICE], sys.byteorder))  # primary addresses come first
    own = [each for each in assigned if each.ip.version == 4 and not each.ip.is_link_local]
    nearby = [each for each in own if next_hop in ip_network((each.ip, each.prefix_length), strict=False)]
    return next((each.ip for each in nearby or own), None)


def _route(destination: IPAddress, flags: int = 0) -> framing.Attributes:
    head = framing.ROUTE.pack(framing.FAMILY[destination.version], destination.max_prefixlen, *[0] * 6, flags)
    _, reply = framing.request(_GET_ROUTE, 0, head + framing.attribute(_DESTINATION, destination.packed))
    return framing.attributes(reply[framing.ROUTE.size :])

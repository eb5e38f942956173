"""Find the Egress subnets whose replies a strict reverse path filter drops.

Their traffic uses a routing table of its own, but the filter looks up the source of a reply in the main
table. The filters belong to the administrator, so the agent does not loosen them.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from agent.host.dump import TableRoute, read_table
from agent.net.wellknown import EGRESS_TABLES

IPV6_REMEDY = "Set IPv6_rpfilter=no in /etc/firewalld/firewalld.conf, and reload firewalld."

_MAIN_TABLE = 254


def egress_problems(strict_ipv6: bool) -> Iterator[str]:
    """Yield a message for each such subnet. ``strict_ipv6`` is firewalld's setting. Raises OSError."""
    for route, device in _asymmetric_routes(4):
        # The agent sets loose mode on its VLAN devices.
        if not device.startswith("antrea-") and max(map(_rp_filter, ("all", device))) == 1:
            yield (
                f"Strict rp_filter on {device} drops Egress replies from beyond the gateway {route.via}. "
                f"Set the sysctl net/ipv4/conf/{device}/rp_filter=2."
            )
    for route, _ in _asymmetric_routes(6) if strict_ipv6 else ():
        yield (
            f"firewalld's reverse path filter drops Egress replies from beyond the gateway {route.via}. "
            + IPV6_REMEDY
        )


def _asymmetric_routes(version: int) -> Iterator[tuple[TableRoute, str]]:
    """Yield the Egress default routes, with their devices, that are certain to differ from the Node's."""
    routes = [route for table in EGRESS_TABLES for route in _default_routes(version, table)]
    main = {route.device for route in _default_routes(version, _MAIN_TABLE)} if routes else set()
    for route in routes:
        if main and main.isdisjoint((route.device, 0)):  # a multipath route has device 0
            with suppress(OSError):  # the device was just deleted
                yield route, socket.if_indextoname(route.device)


def _default_routes(version: int, table: int) -> list[TableRoute]:
    return [route for route in read_table(version, table) if not route.destination.prefixlen]


def _rp_filter(device: str) -> int:
    return int(Path("/proc/sys/net/ipv4/conf", device, "rp_filter").read_text())

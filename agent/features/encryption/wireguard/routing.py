"""Route tunnel packets into antrea-wg0 with an IP rule that matches their port.

If the rule is removed, ``agent.features.encryption.guard`` drops the packets.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection
from typing import Any

from pyroute2 import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from agent.features.encryption.wireguard.device import DEVICE
from agent.host.gateway import FAMILY
from agent.net.model import IPAddress
from agent.net.tunnels import Tunnels

ROUTING_TABLE = 140
PRIORITY = 90


def _selector(tunnels: Tunnels) -> dict[str, Any]:
    """Return the pyroute2 rule arguments that match tunnel packets."""
    if not tunnels.port:
        return {"ip_proto": socket.IPPROTO_GRE}
    return {"ip_proto": socket.IPPROTO_UDP, "dport_range": f"{tunnels.port}:{tunnels.port}"}


def lead(ipr: IPRoute, tunnels: Tunnels, device: int, sources: Collection[IPAddress]) -> None:
    """Route tunnel packets through ``device``, with the Node IP as their source. Raises NetlinkError."""
    for source in sources:
        family = FAMILY[source.version]
        everywhere = "0.0.0.0/0" if source.version == 4 else "::/0"
        ipr.route(
            "replace", family=family, dst=everywhere, oif=device, prefsrc=str(source), table=ROUTING_TABLE
        )
        if not _rules(ipr, family, tunnels):
            ipr.rule("add", family=family, table=ROUTING_TABLE, priority=PRIORITY, **_selector(tunnels))


def _rules(ipr: IPRoute, family: int, tunnels: Tunnels) -> list[Any]:
    return [
        rule
        for rule in ipr.get_rules(family=family)
        if rule.get("table") == ROUTING_TABLE
        and all(rule.get(name) == value for name, value in _selector(tunnels).items())
    ]


def remove(ipr: IPRoute) -> None:
    """Delete the IP rules and the device, which also deletes its routes."""
    for family in FAMILY.values():
        for rule in list(ipr.get_rules(family=family)):
            if rule.get("table") == ROUTING_TABLE:
                match = {
                    name: rule.get(name) for name in ("ip_proto", "dport_range") if rule.get(name) is not None
                }
                ipr.rule("del", family=family, table=ROUTING_TABLE, priority=rule.get("priority"), **match)
    for index in ipr.link_lookup(ifname=DEVICE):
        try:
            ipr.link("del", index=index)
        except NetlinkError as error:
            if error.code != errno.ENODEV:  # already deleted
                raise

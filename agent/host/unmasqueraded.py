"""Flush the conntrack entries of Pod connections that started while the masquerade rule was missing.

The kernel decides NAT on a connection's first packet. After a brief flush of the Node's rules, a client that
keeps using one source port, as DNS servers do, would otherwise never get a reply.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection

from agent.host import conntrack
from agent.host.netlink_framing import attribute, attributes
from agent.net.model import IPAddress, IPNetwork


def flush_unmasqueraded(pods: Collection[IPNetwork], inside: Collection[IPNetwork]) -> int:
    """Delete untranslated entries from the CIDRs ``pods`` to destinations not in ``inside``, and return their
    number. Blocks. Raises OSError.
    """
    forgotten = 0
    for own in pods:
        version, whole = own.version, own.prefixlen // 8
        # Search for a reply destination that starts with the whole bytes of the Pod CIDR's prefix.
        sign = attribute(conntrack.DESTINATION[version], own.network_address.packed)[: 4 + whole]
        found = []
        for connection in conntrack.connections(version, [sign]):
            source, destination = _ends(connection[conntrack.ORIGINAL], version)
            if (
                conntrack.ZONE not in connection  # Open vSwitch has zones of its own
                and source in own
                and source == _ends(connection[conntrack.REPLY], version)[1]
                and not any(destination in cidr for cidr in inside if cidr.version == version)
            ):
                found.append(connection)
        forgotten += conntrack.forget(version, found)
    return forgotten


def _ends(side: bytes, version: int) -> tuple[IPAddress, IPAddress]:
    addresses = attributes(attributes(side)[conntrack.ADDRESSES])
    source, destination = addresses[conntrack.SOURCE[version]], addresses[conntrack.DESTINATION[version]]
    return ipaddress.ip_address(source), ipaddress.ip_address(destination)

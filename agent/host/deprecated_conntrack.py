"""Released functions that the conntrack reconciler replaces.

The agent does not call them. Rows in `compat.renames` give them their old names.
"""

from __future__ import annotations

import socket
from collections.abc import Collection, Iterator
from ipaddress import ip_address
from typing import NamedTuple

from agent.host import conntrack
from agent.host.netlink_framing import Attributes, attribute, attributes
from agent.net.model import IPAddress, IPNetwork

FEW = 16


class UDPConnection(NamedTuple):
    entry: Attributes
    destination: tuple[bytes, int]
    responder: tuple[bytes, int]


def udp_connections(version: int, ports: Collection[int]) -> Iterator[UDPConnection]:
    """Yield the host's UDP connections to these ports, outside OVS's zones. Blocks. Raises OSError."""

    def end(side: bytes, address: int, port: int) -> tuple[bytes, int]:
        parts = attributes(side)
        number = attributes(parts[conntrack.PROTOCOL])[port]
        return attributes(parts[conntrack.ADDRESSES])[address], int.from_bytes(number)

    udp = attribute(conntrack.PROTOCOL_NUMBER, bytes((socket.IPPROTO_UDP,)))
    for entry in conntrack.connections(version, [udp]):
        if conntrack.ZONE not in entry and udp in entry[conntrack.ORIGINAL]:
            target = end(
                entry[conntrack.ORIGINAL], conntrack.DESTINATION[version], conntrack.DESTINATION_PORT
            )
            if target[1] in ports:
                responder = end(entry[conntrack.REPLY], conntrack.SOURCE[version], conntrack.SOURCE_PORT)
                yield UDPConnection(entry, target, responder)


def flush_snat_connections(ips: Collection[IPAddress]) -> int:
    """Delete the conntrack entries SNATed to ``ips`` and return their count. Blocks. Raises OSError."""
    deleted = 0
    for ip in ips:
        sign = attribute(conntrack.DESTINATION[ip.version], ip.packed)
        found = conntrack.connections(ip.version, [sign])
        deleted += conntrack.forget(ip.version, (each for each in found if sign in each[conntrack.REPLY]))
    return deleted


def flush_unmasqueraded(pods: Collection[IPNetwork], inside: Collection[IPNetwork]) -> int:
    """Delete untranslated entries from ``pods`` to destinations not in ``inside``, and return their count."""

    def is_stale(entry: Attributes) -> bool:
        (source, destination), (_, reply_to) = (
            map(ip_address, attributes(attributes(entry[side])[conntrack.ADDRESSES]).values())
            for side in (conntrack.ORIGINAL, conntrack.REPLY)
        )
        external = any(source in cidr for cidr in pods) and not any(destination in cidr for cidr in inside)
        return conntrack.ZONE not in entry and source == reply_to and external

    return sum(
        conntrack.forget(version, filter(is_stale, conntrack.connections(version, [b""])))
        for version in {cidr.version for cidr in pods}
    )

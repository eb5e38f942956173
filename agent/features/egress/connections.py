"""Flush stale conntrack entries when an Egress IP returns to this Node.

The connections continued on another Node, so the kernel would treat their packets as invalid and skip SNAT.
After a flush, conntrack picks them up midstream with the same port, and they survive the move.
"""

from __future__ import annotations

from collections.abc import Collection

from agent.host import conntrack
from agent.host.netlink_framing import attribute
from agent.net.model import IPAddress


def flush_snat_connections(ips: Collection[IPAddress]) -> int:
    """Delete the conntrack entries SNATed to ``ips`` and return their count. Blocks. Raises OSError."""
    forgotten = 0
    for version, kind in conntrack.DESTINATION.items():
        signs = [attribute(kind, ip.packed) for ip in ips if ip.version == version]
        if signs:
            found = [
                one
                for one in conntrack.connections(version, signs)
                if any(sign in one.get(conntrack.REPLY, b"") for sign in signs)
            ]
            forgotten += conntrack.forget(version, found)
    return forgotten

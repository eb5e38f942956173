"""Delete UDP conntrack entries that no longer match the NodePortLocal rules.

The kernel applies destination NAT to a connection's first packet only. A UDP client that keeps its source
port keeps its entry alive, so its packets would go on reaching the port's previous Pod, or no Pod at all.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping

from agent.features.nodeportlocal.selection import Endpoint
from agent.host import conntrack
from agent.host.localaddresses import Role, local_addresses
from runtime import log

logger = log.get(__name__)

_Targets = dict[int, tuple[bytes, int]]  # a Pod's packed address and port, by node port


class ConntrackCleaner:
    def __init__(self, port_range: range) -> None:
        self._port_range = port_range
        self._cleaned: dict[int, _Targets] = {}  # by IP version: the rules that all entries match

    def invalidate(self) -> None:
        """Check the whole port range next time, because the rules may have been missing for a while."""
        self._cleaned = {}

    async def clean(self, node_ports: Mapping[Endpoint, int]) -> None:
        """Delete stale conntrack entries of the UDP Node ports whose target Pod has changed.

        The nftables rules must be installed already. Raises OSError.
        """
        cleaned = self._cleaned  # ``invalidate`` may replace it meanwhile
        for version in (4, 6):
            targets = {
                port: (endpoint.ip.packed, endpoint.port)
                for endpoint, port in node_ports.items()
                if (endpoint.protocol, endpoint.ip.version) == ("udp", version)
            }
            before = cleaned.pop(version, None)
            ports = (
                self._port_range if before is None else {port for port, _ in before.items() ^ targets.items()}
            )
            if ports and (count := await asyncio.to_thread(_delete_stale, version, ports, targets)):
                logger.info("Deleted %d stale UDP conntrack entries of NodePortLocal ports", count)
            cleaned[version] = targets


def _delete_stale(version: int, ports: Collection[int], targets: _Targets) -> int:
    local = {address.ip.packed for address in local_addresses(~Role.LOOPBACK)}
    stale = [
        entry
        for entry, (ip, port), responder in conntrack.udp_connections(version, ports)
        if ip in local and responder != targets.get(port, (ip, port))
    ]
    return conntrack.forget(version, stale)

"""Define which conntrack entries agree with the NodePortLocal rules (see agent/core/conntrack/README.md).

The kernel applies destination NAT to a connection's first packet only. A UDP client that keeps its source
port keeps its entry alive, so its packets would go on reaching the port's previous Pod, or no Pod at all.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Mapping

from agent.core.conntrack.entries import HOST_ZONE, Correction, Entry, Judge
from agent.core.conntrack.reconciler import ConntrackReconciler, Pending
from agent.features.nodeportlocal.selection import Endpoint
from agent.host.localaddresses import Role, local_addresses
from runtime import log

logger = log.get(__name__)

_PROTOCOLS = {"tcp": socket.IPPROTO_TCP, "udp": socket.IPPROTO_UDP}


class ConntrackCleaner:
    """A conntrack check. Without a ``reconciler``, ``clean`` scans the table itself."""

    def __init__(self, port_range: range, reconciler: ConntrackReconciler | None = None) -> None:
        self._port_range = port_range
        self._scans = reconciler is None
        self._reconciler = reconciler or ConntrackReconciler()
        # A Pod's address and port, by IP version, protocol and Node port.
        self._targets: dict[tuple[int, int, int], tuple[bytes, int]] = {}
        self._local: set[bytes] = set()
        self._all_changed = True
        # Other programs may translate an unused port, so its entries are invalid only after a change.
        self._changed = Pending[int](self._reconciler)
        self._reconciler.checks.append(self)

    def invalidate(self) -> None:
        """Check the whole port range next time, because the rules may have been missing for a while."""
        self._all_changed = True

    async def clean(self, node_ports: Mapping[Endpoint, int]) -> None:
        """Record the Node ports whose nftables rules are installed. Raises OSError."""
        targets: dict[tuple[int, int, int], tuple[bytes, int]] = {
            (endpoint.ip.version, _PROTOCOLS[endpoint.protocol], port): (endpoint.ip.packed, endpoint.port)
            for endpoint, port in node_ports.items()
        }
        changed = {port for (_, _, port), _ in self._targets.items() ^ targets.items()}
        self._targets |= targets
        if changed or self._all_changed:
            addresses = await asyncio.to_thread(local_addresses, ~Role.LOOPBACK)
            self._local, self._targets = {address.ip.packed for address in addresses}, targets
            self._changed.add(self._port_range if self._all_changed else changed)
            self._all_changed = False
        if self._scans and self._changed.current():
            await self._reconciler.scan()

    def judge(self) -> Judge | None:
        changed = self._changed.current()

        def judge(entry: Entry) -> Correction | None:
            if entry.port not in changed or entry.zone != HOST_ZONE or entry.destination not in self._local:
                return None
            untranslated = entry.destination, entry.port
            expected = self._targets.get((entry.version, entry.protocol, entry.port), untranslated)
            if entry.protocol not in _PROTOCOLS.values() or entry.is_stream:
                return None
            return None if (entry.responder, entry.responder_port) == expected else Correction.DELETE

        return judge if changed else None

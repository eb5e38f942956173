"""Flush UDP conntrack entries that predate their NodePort rule, so that the next packet is redirected.

The kernel decides on DNAT at a connection's first packet. Unlike with TCP, a client that keeps sending keeps
an untranslated entry alive forever, such as one created before the Service or while the rules were flushed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable

from agent.host import conntrack
from agent.net.model import IPAddress
from runtime import log
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

FEW = conntrack.FEW


class NodePortConntrackCleaner:
    """Flushes untranslated UDP connections to NodePorts. Start it with ``run``."""

    def __init__(self) -> None:
        self._ports: dict[int, set[int]] = {}  # the NodePorts to look at, by IP version
        self._addresses: Collection[IPAddress] = ()
        self._loop = ReconcileLoop(
            "nodeport-conntrack", self._clean, expected=(OSError,), backoff=Backoff(0.5, 30)
        )

    def look(self, version: int, ports: Iterable[int], addresses: Collection[IPAddress]) -> None:
        """Schedule a flush for these newly redirected NodePorts on the Node's ``addresses``."""
        self._ports.setdefault(version, set()).update(ports)
        self._addresses = addresses
        if self._ports[version]:
            self._loop.trigger()

    async def run(self) -> None:
        """Perform the scheduled flushes until cancelled."""
        await self._loop.run()

    async def _clean(self) -> None:
        ports, self._ports = self._ports, {}
        try:
            for version, some in ports.items():
                if some and (count := await asyncio.to_thread(_forget, version, some, self._addresses)):
                    logger.info("Flushed %d UDP connections that predate their NodePort", count)
        except Exception:
            for version, some in ports.items():
                self.look(version, some, self._addresses)
            raise


def _forget(version: int, ports: Collection[int], addresses: Iterable[IPAddress]) -> int:
    """Flush untranslated UDP connections to these ports and return their count. Blocks. Raises OSError."""
    here = {ip.packed for ip in addresses if ip.version == version}
    found = [
        connection.entry
        for connection in conntrack.udp_connections(version, ports)
        if connection.destination[0] in here and connection.destination[0] == connection.responder[0]
    ]
    return conntrack.forget(version, found)

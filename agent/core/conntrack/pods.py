"""Keep a Pod's connections from outliving it, or passing to the next owner of its address."""

from __future__ import annotations

from collections.abc import Collection

from agent.core.conntrack.entries import BRIDGE_ZONES, Correction, Entry
from agent.core.conntrack.reconciler import ConntrackReconciler
from agent.net.model import IPAddress


class PodConnections:
    """Implements ``AddressConnections`` for CNI ADD and DEL."""

    def __init__(self, reconciler: ConntrackReconciler) -> None:
        self._reconciler = reconciler

    async def flush(self, ips: Collection[IPAddress]) -> None:
        addresses = {ip.packed for ip in ips}

        def judge(entry: Entry) -> Correction | None:
            return Correction.DELETE if entry.source in addresses or entry.responder in addresses else None

        await self._reconciler.correct(addresses, judge)

    async def end(self, ips: Collection[IPAddress]) -> None:
        addresses = {ip.packed for ip in ips}

        def judge(entry: Entry) -> Correction | None:
            # The other entries stay until the address is reused, so that the flow exporter can read them.
            if entry.source in addresses or entry.responder in addresses:
                return Correction.END if entry.zone in BRIDGE_ZONES and entry.is_open_tcp else None
            return None

        await self._reconciler.correct(addresses, judge)

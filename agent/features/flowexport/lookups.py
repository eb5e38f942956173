"""Look up the kernel's conntrack entries for a connection's NAT, in the host's zone or that for SNAT."""

from __future__ import annotations

import socket

from agent.config.flowexport import PROTOCOLS
from agent.datapath.pipeline.registers import SNAT_ZONE
from agent.features.flowexport import entries
from agent.features.flowexport.connection import Way
from agent.host import conntrack


class Lookups:
    """Looks up individual kernel conntrack entries. A netlink error counts as not found."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None
        # Entries that were deleted since the last poll, by their zone and either tuple.
        self.deleted: dict[tuple[int, Way], tuple[Way, Way]] = {}

    def find(self, way: Way, zone: int = 0) -> tuple[Way, Way] | None:
        if way[0] not in PROTOCOLS.values():
            return None
        if deleted := self.deleted.get((zone, way)):
            return deleted
        try:
            self._socket = self._socket or conntrack.connect()
            found = conntrack.find(self._socket, entries.version_of(way), entries.encode_way(way), zone)
            if found is not None:
                return entries.decode_way(found[conntrack.ORIGINAL]), entries.decode_way(
                    found[conntrack.REPLY]
                )
        except (OSError, ValueError):
            self.close()
        return None

    def snat(self, way: Way) -> tuple[Way, Way] | None:
        return self.find(way, SNAT_ZONE[entries.version_of(way)])

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

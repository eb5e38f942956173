"""Poll the size of the kernel's ARP or IPv6 neighbor table, which all network namespaces share.

The kernel's count includes permanent entries, such as the agent's one for each IPv6 Node, but its limit does
not apply to them. So the count alone proves nothing: a table is nearly full only if the kernel has also had
to evict entries recently, and it is full only if the kernel has refused one.
"""

from __future__ import annotations

import asyncio
import errno
import math
import struct
from collections.abc import Iterator
from typing import NamedTuple

from agent.host.dump import read_messages
from agent.host.gateway import FAMILY
from runtime import metrics
from runtime.health import LASTING, Finding, Severity
from runtime.loopclock import loop_time
from runtime.occupancy import Occupancy, describe

RECENT = 600.0  # seconds for which an eviction counts

_ENTRIES = metrics.gauge(
    "antrea_agent_neighbor_entries",
    "Entries of the kernel's neighbor table, including permanent ones. The family is `ipv4` or `ipv6`.",
    "family",
)
_LIMIT = metrics.gauge(
    "antrea_agent_neighbor_max_entries",
    "The limit `gc_thresh3` of the kernel's neighbor table. It does not apply to permanent entries.",
    "family",
)

_GET_TABLES = 66  # RTM_GETNEIGHTBL
_HEADER = struct.Struct("=B3x")  # struct ndtmsg
_THRESH3, _CONFIG, _STATS = 4, 5, 7  # NDTA_*


class Statistics(NamedTuple):
    entries: int
    limit: int
    evictions: int  # forced garbage collections, which start at gc_thresh2
    overflows: int


def read_statistics(version: int) -> Statistics:
    """Return a table's counters, which /proc lacks in other network namespaces. Raises OSError."""
    for _, attributes in read_messages(_GET_TABLES, _HEADER.pack(FAMILY[version]), _HEADER.size):
        if _CONFIG in attributes:  # the other messages have the settings of single devices
            (entries,) = struct.unpack_from("=4xI", attributes[_CONFIG])
            (limit,) = struct.unpack("=I", attributes[_THRESH3])
            return Statistics(entries, limit, *struct.unpack_from("=72xQQ", attributes[_STATS]))
    raise OSError(errno.ENOENT, "The kernel reports no such table")


class NeighborTable:
    component = "neighbors"

    def __init__(self, version: int) -> None:
        self.name = f"kernel's IPv{version} neighbor table"
        self._version = version
        self._occupancy = Occupancy()
        self._last: Statistics | None = None
        self._evicted_at = self._overflowed_at = -math.inf

    async def poll(self) -> None:
        """Raises OSError."""
        new = await asyncio.to_thread(read_statistics, self._version)
        old, self._last = self._last or new, new
        if new.evictions > old.evictions:
            self._evicted_at = loop_time()
        if new.limit > old.limit:
            self._overflowed_at = -math.inf
        elif new.overflows > old.overflows:
            self._overflowed_at = loop_time()
        self._occupancy.update(new.entries, new.limit)
        _ENTRIES.labels(f"ipv{self._version}").set(new.entries)
        _LIMIT.labels(f"ipv{self._version}").set(new.limit)

    def findings(self) -> Iterator[Finding]:
        if loop_time() - self._overflowed_at < LASTING:
            severity = Severity.FAILURE
        elif self._occupancy.severity and loop_time() - self._evicted_at < RECENT:
            severity = Severity.WARNING
        else:
            return
        assert self._last is not None
        state = describe(severity, "packets to new neighbors are dropped")
        yield Finding(
            self.component,
            f"The {self.name} {state}. Its limit is {self._last.limit:,} entries.",
            f"Raise the sysctls net.ipv{self._version}.neigh.default.gc_thresh2 and gc_thresh3 on the Node.",
            severity,
        )

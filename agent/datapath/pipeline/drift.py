"""Detect flows, groups and meters that another program has changed.

A dump of 100,000 flows occupies ovs-vswitchd for a noticeable time, so the agent compares the bridge with the
installed state only after OVS has reported a change. Tables of learned flows are not monitored, because every
new connection may change them. A filtered dump polls their other flows.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping

from agent.datapath.openflow.codec import descriptions
from agent.datapath.openflow.codec import messages as m
from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.flow import KEY_LENGTH, Flow
from agent.datapath.openflow.codec.match import canonical
from agent.datapath.openflow.connection import Connection
from agent.datapath.openflow.monitor import TABLES, ChangeMonitor
from agent.datapath.pipeline.building import MISS
from agent.datapath.pipeline.tables import Layout
from runtime.pace import Pace, paced

POLL_LEARNED = 5  # checks between two polls of the tables of learned flows
POLL_ALL = 15  # checks between two comparisons, if OVS has no flow monitors

_OBJECT_ID, _WHOLE_COOKIE = 2**32 - 1, 2**64 - 1


class DriftDetector:
    """Decides when the bridge behind one connection must be compared with the installed state."""

    def __init__(self, connection: Connection, layout: Layout) -> None:
        self._connection = connection
        self._layout = layout
        self._monitor = ChangeMonitor(connection)
        self._checks = 0

    async def start(self) -> None:
        """Start monitoring. Call this before the first dump, so that no change is missed."""
        learned = self._layout.learned
        await self._monitor.start(table for table in TABLES if table not in learned)

    async def check(self, installed: Mapping[bytes, Flow]) -> bool:
        """Return whether the bridge may have changed since the last call. No commit may run meanwhile."""
        monitor = self._monitor
        self._checks += 1
        if monitor.changed.is_set():
            monitor.changed.clear()
            return True
        if not monitor.sees_flows and (
            self._checks % POLL_ALL == 0 or await surplus(self._connection, self._layout, installed)
        ):
            return True
        return self._checks % POLL_LEARNED == 0 and await self._learned_tables_differ(installed)

    async def _learned_tables_differ(self, installed: Mapping[bytes, Flow]) -> bool:
        """Return whether a table of learned flows lacks its table-miss flow, or has a flow without cookie."""
        learned = self._layout.learned
        for table in learned:
            miss = installed.get(_miss_key(table))
            # Only SessionAffinity has a table-miss flow. The cookies of its learned flows have object IDs.
            xid, mask = self._connection.next_xid(), _OBJECT_ID if miss else _WHOLE_COOKIE
            parts = await self._connection.collect(xid, m.flow_desc_request(xid, table, 0, mask))
            found = (flow for part in parts for flow in descriptions.flows(part))
            if await changed_tables({miss.key: miss} if miss else {}, found, learned):
                return True
        return False


async def changed_tables(
    installed: Mapping[bytes, Flow], found: Iterable[Flow], learned: Container[int]
) -> set[int]:
    """Return the tables in which the dump ``found`` differs from ``installed``, which must not change.

    Learned flows, in the tables ``learned``, are ignored. ``installed`` may have those of an earlier round.
    """

    def is_learned(flow: Flow) -> bool:
        return flow.key[0] in learned and flow.priority != MISS and flow.cookie != 0

    missing, changed, pace = set(installed), set(), Pace()
    for flow in found:
        ours = installed.get(flow.key) or installed.get(_canonical_key(flow))
        if ours is not None and (ours == flow or ours.same_as(flow)):
            missing.discard(ours.key)
        elif not is_learned(flow):
            changed.add(flow.table)
        if pace.due():
            await pace.yield_to_loop()
    async for key in paced(missing):
        if not is_learned(installed[key]):
            changed.add(key[0])
    return changed


async def surplus(connection: Connection, layout: Layout, installed: Mapping[bytes, Flow]) -> int:
    """Return the switch's flow count minus that of ``installed``, ignoring learned flows."""
    learned = layout.learned
    sizes = {
        table: size
        for part in await connection.multipart(m.Multipart.TABLE)
        for table, size in descriptions.table_sizes(part)
        if table not in learned
    }
    own = sum(_miss_key(table) in installed for table in learned)
    return sum(sizes.values()) - (len(installed) - own)


def _miss_key(table: int) -> bytes:
    return Flow.of(table, MISS, b"").key


def _canonical_key(flow: Flow) -> bytes:
    try:
        return flow.key[:KEY_LENGTH] + canonical(flow.match)
    except CodecError:
        return flow.key  # the agent's flows have no unknown fields

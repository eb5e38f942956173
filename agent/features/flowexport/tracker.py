"""Process conntrack poll results, and queue changed connections for each destination."""

from __future__ import annotations

import time
from collections.abc import Container
from typing import Any

from agent.datapath.pipeline import registers as r
from agent.features.flowexport.backlog import Backlog
from agent.features.flowexport.connection import CLOSED, Connection, Counts, Way
from agent.features.flowexport.describing import Describer, Lookup
from agent.features.flowexport.history import Rules
from agent.features.flowexport.shards import Sharded
from runtime.pace import Pace

_ALLOWED, _SNAT, _SOURCE = r.ALLOWED_MARK.mask, r.SNAT_MARK.mask, r.CONN_SOURCE.mask & ~r.ENDED_MARK.mask


class Tracker:
    def __init__(self, describer: Describer, rules: Rules) -> None:
        self.describer = describer
        self.rules = rules
        self.backlogs: list[Backlog] = []
        self.denied: Container[Way] = ()
        self.by_way: Sharded[Way, Connection] | None = None  # optional index, set by ``Requests``
        self.now = time.monotonic()  # when the present poll began
        self.since = time.monotonic()  # what began earlier may have been exported by the last agent

    def begin_poll(self) -> None:
        self.now = time.monotonic()
        self.describer.refresh()

    def admit(self, connection: Connection, mark: int, label: int, established: bool, snat: Lookup) -> None:
        """Decide whether a connection was allowed and, if so, attach its metadata.

        Services and egress rules create conntrack entries for denied packets too. SNATed connections, which
        ``snat`` looks up, skip the flow that sets the allowed mark.
        """
        decided = connection.start if connection.allowed is None else time.monotonic()
        asked = connection.asked
        balanced = (*asked[:3], connection.endpoint, connection.port) if mark & _SNAT else None
        undenied = balanced and balanced not in self.denied and asked not in self.denied
        connection.allowed = bool(mark & _ALLOWED or established or undenied)
        if not connection.allowed or not mark & _SOURCE:  # without a source: a second entry, made behind NAT
            return
        masked = snat(balanced) if balanced else None
        connection.names = self.describer.describe(
            connection,
            self.rules.at(label & 0xFFFFFFFF, decided),
            self.rules.at(label >> 32 & 0xFFFFFFFF, decided),
            mark & _SOURCE == r.FROM_GATEWAY,
            masked[1] if masked else None,
            mark,
        )
        if self.by_way is not None and connection.names is not None:
            self.by_way.of(asked)[asked] = connection

    def update(self, connection: Connection, counts: Counts, state: str) -> None:
        if connection.names is None:
            return
        old = not connection.changed and connection.start < self.since
        connection.changed = self.now
        for backlog in self.backlogs:
            if not old:
                backlog.touch(connection)
            elif (sent := backlog.previous.sent(connection)) or state not in CLOSED:
                backlog.touch(connection, sent or counts)
        connection.counts, connection.state = counts, state

    def end(self, connection: Connection) -> None:
        connection.end()
        asked = connection.asked
        if self.by_way is not None and self.by_way.of(asked).get(asked) is connection:
            del self.by_way.of(asked)[asked]

    async def sweep(self, known: Sharded[bytes, Any], poll: int) -> None:
        """Ends and removes the connections that this poll has not seen."""
        pace = Pace()
        for shard in known.shards:
            for key in [key for key, one in shard.items() if one.poll != poll]:
                self.end(shard.pop(key))
                if pace.due():
                    await pace.yield_to_loop()
            if pace.due():
                await pace.yield_to_loop()

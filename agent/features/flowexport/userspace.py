"""Poll the conntrack table of the userspace datapath."""

from __future__ import annotations

import functools
import re
import time
from collections.abc import Callable
from contextlib import aclosing
from pathlib import Path

from agent.datapath.pipeline import conntrack_dump, unixctl
from agent.datapath.pipeline.registers import SNAT_ZONE, ZONE
from agent.features.flowexport.connection import Connection, Way
from agent.features.flowexport.counters import Counter, Counters
from agent.features.flowexport.shards import SHARDS, Sharded
from agent.features.flowexport.tracker import Tracker
from runtime.pace import Pace

_OURS, _SNAT = (tuple(b"%d" % zone for zone in zones.values()) for zones in (ZONE, SNAT_ZONE))
# vswitchd names the state of the end that is further behind.
_STATES = {"CLOSED": "CLOSE", "CLOSING": "LAST_ACK", "FIN_WAIT_1": "FIN_WAIT", "FIN_WAIT_2": "TIME_WAIT"}

_Change = tuple[Connection, bytes, Counter | None]  # with the rest of its line


class UserspaceConntrack:
    def __init__(self, tracker: Tracker, control: Callable[[], Path], counters: Counters) -> None:
        self.known = Sharded[bytes, Connection]()  # by the text before ",zone="
        self._tracker = tracker
        self._control = control
        self._counters = counters
        self._poll = 0

    async def forget(self) -> None:
        await self._tracker.sweep(self.known, -1)

    async def poll(self) -> None:
        """Report conntrack changes to the tracker. Raises UnixctlError, ProgrammerError or OpenFlowError."""
        self._poll += 1
        # Read counters first, so that one without a conntrack entry is stale rather than new.
        counters = await self._counters.read()
        changed: list[_Change] = []
        masked: dict[Way, tuple[Way, Way]] = {}
        seen, pace = 0, Pace()
        async with aclosing(
            unixctl.lines(self._control(), "dpctl/dump-conntrack", unixctl.USERSPACE)
        ) as dump:
            async for lines in dump:
                seen += self._read(lines, counters, changed, masked)
                if pace.due():
                    await pace.yield_to_loop()
        while changed:
            connection, rest, counter = changed.pop()
            connection.sign, mark, label, state = _details(rest)
            if not connection.allowed:
                connection.start = counter.start if counter else connection.start
                self._tracker.admit(connection, mark, label, state == "ESTABLISHED", masked.get)
            self._tracker.update(connection, counter.counts if counter else connection.counts, state)
            if pace.due():
                await pace.yield_to_loop()
        await self._counters.remove(counters)
        if seen != len(self.known):
            await self._tracker.sweep(self.known, self._poll)

    def _read(
        self,
        lines: list[bytes],
        counters: dict[Way, Counter],
        changed: list[_Change],
        masked: dict[Way, tuple[Way, Way]],
    ) -> int:
        """Parse dump lines and pop their ``counters``. Return the number of connections newly seen."""
        shards, poll, seen = self.known.shards, self._poll, 0
        for line in lines:
            key, _, rest = line.partition(b",zone=")
            connection = shards[hash(key) % SHARDS].get(key)
            if connection is None or rest != connection.sign or not rest:
                if not rest.startswith(_OURS):
                    if rest.startswith(_SNAT) and (ways := _ways(key)):
                        masked[ways[0]] = ways
                    continue
                if connection is None and (connection := self._add(key)) is None:
                    continue
            if connection.poll != poll:
                connection.poll, seen = poll, seen + 1
                counter = counters.pop(connection.asked, None) if counters else None
                if rest != connection.sign or (counter is not None and counter.counts != connection.counts):
                    changed.append((connection, rest, counter))
        return seen

    def _add(self, key: bytes) -> Connection | None:
        if key.startswith(b"icmp"):  # flows cannot tell one ping from another, so they are one connection
            key = re.sub(rb"id=\d+", b"id=0", key)
        shard = self.known.of(key)
        if key not in shard and (ways := _ways(key)):
            shard[key] = Connection(ways[0], ways[1][1], ways[1][2], time.monotonic())
        return shard.get(key)


def _ways(text: bytes) -> tuple[Way, Way] | None:
    if (found := conntrack_dump.TUPLES.match(text)) is None:
        return None
    protocol, packed = conntrack_dump.protocol(found[1]), conntrack_dump.packed
    return (
        (protocol, packed(found[2]), int(found[5]), packed(found[3]), int(found[6])),
        (protocol, packed(found[7]), int(found[10]), packed(found[8]), int(found[11])),
    )


@functools.lru_cache(4096)
def _details(rest: bytes) -> tuple[bytes, int, int, str]:
    """Parse the end of a dump line. Return the interned bytes, the mark, the label and the TCP state."""
    _, mark, label, state = conntrack_dump.details(rest)
    return rest, mark, label, _STATES.get(state, state)

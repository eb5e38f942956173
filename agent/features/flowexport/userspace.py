"""Polls the conntrack table of the userspace datapath, which vswitchd gives as text:

tcp,orig=(src=A,dst=B,sport=1,dport=2),reply=(…),zone=65520,mark=3,labels=0x2,protoinfo=(state=ESTABLISHED)
"""

from __future__ import annotations

import functools
import re
import socket
import time
from collections.abc import Callable
from contextlib import aclosing
from pathlib import Path

from agent.datapath.pipeline import unixctl
from agent.datapath.pipeline.registers import SNAT_ZONE, ZONE
from agent.features.flowexport import metrics
from agent.features.flowexport.connection import Connection, Way
from agent.features.flowexport.counters import Counter, Counters
from agent.features.flowexport.shards import SHARDS, Sharded
from agent.features.flowexport.tracker import Tracker
from runtime.pace import Pace

_WAY = rb"\(src=([^,]+),dst=([^,]+),(?:sport|id=\d+,type)=(\d+),(?:dport|code)=(\d+)\)"
_WAYS = re.compile(rb"(\w+),orig=" + _WAY + rb",reply=" + _WAY)
_REST = re.compile(rb"\d+(?:,mark=(\d+))?(?:,labels=(\w+))?(?:,protoinfo=\(state=(\w+))?")
_OURS, _SNAT = (tuple(b"%d" % zone for zone in zones.values()) for zones in (ZONE, SNAT_ZONE))
_PROTOCOLS = {b"icmp": 1, b"igmp": 2, b"tcp": 6, b"udp": 17, b"dccp": 33, b"icmpv6": 58, b"udplite": 136}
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
        total, seen, pace = 0, 0, Pace()
        async with aclosing(
            unixctl.lines(self._control(), "dpctl/dump-conntrack", unixctl.USERSPACE)
        ) as dump:
            async for lines in dump:
                total += len(lines)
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
        metrics.TOTAL.set(total)
        metrics.MAXIMUM.set(
            int(await unixctl.call(self._control(), "dpctl/ct-get-maxconns", unixctl.USERSPACE))
        )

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
    if (found := _WAYS.match(text)) is None:
        return None
    protocol = int(found[1]) if found[1].isdigit() else _PROTOCOLS.get(found[1], 0)
    return (
        (protocol, _packed(found[2]), int(found[4]), _packed(found[3]), int(found[5])),
        (protocol, _packed(found[6]), int(found[8]), _packed(found[7]), int(found[9])),
    )


@functools.lru_cache(4096)
def _packed(address: bytes) -> bytes:
    return socket.inet_pton(socket.AF_INET6 if b":" in address else socket.AF_INET, address.decode())


@functools.lru_cache(4096)
def _details(rest: bytes) -> tuple[bytes, int, int, str]:
    """Parse the end of a dump line. Return the interned bytes, the mark, the label and the TCP state."""
    found = _REST.match(rest)
    assert found is not None
    state = (found[3] or b"").decode()
    return rest, int(found[1] or 0), int(found[2] or b"0", 16), _STATES.get(state, state)

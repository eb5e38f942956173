"""Poll the kernel's conntrack table.

Most connections are idle between polls, and dumping them is slow, but a dump can filter by mark. So in a
large table, idle connections are put to "sleep": each gets two bits of TURN_MARK, and only every 16th poll
lists that pair, to detect expiry. A packet clears the bits (``flows.waking``). They are set just before the
poll that lists them, so every packet is either counted by that poll or wakes its connection for the next.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from itertools import chain, combinations, islice
from typing import Any

from agent.datapath.pipeline.registers import ASLEEP_MARK, TURN_MARK, ZONE
from agent.features.flowexport import clock, metrics
from agent.features.flowexport.connection import Connection
from agent.features.flowexport.entries import ASSURED, LENGTHS, TCP_STATES, Shape
from agent.features.flowexport.lookups import Lookups
from agent.features.flowexport.refusals import Refusal, Refusals
from agent.features.flowexport.shards import SHARDS, Sharded
from agent.features.flowexport.tracker import Tracker
from agent.host import conntrack
from agent.host.gateway import write_settings
from agent.host.netlink_framing import attribute
from apis.structs import plain_stores
from runtime import log
from runtime.pace import Pace

logger = log.get(__name__)

SETTINGS = {"net/netfilter/nf_conntrack_acct": "1", "net/netfilter/nf_conntrack_timestamp": "1"}
DATAGRAMS = 32  # that a thread fetches
MANY = 2_000  # with fewer connections, every poll lists the idle ones too
_BITS = [1 << bit for bit in range(TURN_MARK.last + 1 - TURN_MARK.first)]
TURNS = tuple(map(sum, combinations(_BITS, 2)))[:16]  # values of TURN_MARK; none has all bits of another
_BATCH = 256
_OURS = tuple(attribute(conntrack.ZONE, zone.to_bytes(2)) for zone in ZONE.values())
_TURN_MASK, _FIRST_TURN = TURN_MARK.mask, TURN_MARK.first  # the highest bits of the mark
_AWAKE = 0
_KNOWN_TURNS = frozenset((_AWAKE, *TURNS))
# A connection's key is the first three attributes of its message: both ways, and the zone.
_KEY_START, _KEY_END = conntrack.HEADERS, conntrack.HEADERS + len(_OURS[0])


@plain_stores
class _Entry(Connection, kw_only=True):
    key: bytes
    shape: Shape
    stamp: int  # the kernel's, of its start
    turn: int = _AWAKE
    progress: int = -1
    active: int = -1  # the last poll in which ``progress`` changed


class KernelConntrack:
    def __init__(self, tracker: Tracker, lookups: Lookups, losses: metrics.Losses | None = None) -> None:
        self.known = Sharded[bytes, _Entry]()
        self._tracker = tracker
        self._lookups = lookups
        self._snat = lookups.snat
        self._refusals = Refusals(losses or metrics.Losses())
        self._shapes: defaultdict[int, list[Shape]] = defaultdict(list)  # by length
        self._problems: dict[str, str] = {}
        self._poll = 0
        self._epoch = 0.0
        self._complete = False  # whether the last poll came to its end
        self._by_turn: defaultdict[int, list[_Entry]] = defaultdict(list)  # may include stale entries
        # For ``set_marks``: those that are awake, and not active in both of the last two polls.
        self._calm: list[bytes] = []

    async def poll(self) -> None:
        """Dump conntrack and report new, changed and ended connections to the tracker. Raises OSError."""
        await asyncio.to_thread(self._prepare)
        self._refusals.listen()
        self._poll += 1
        self._epoch = clock.epoch()
        complete, self._complete = self._complete, False
        calm, self._calm = self._calm, []
        pace = Pace()
        if complete and len(self.known) >= MANY:
            turn = TURNS[self._poll % len(TURNS)]
            expected = chain(self._by_turn.pop(_AWAKE, ()), self._by_turn.pop(turn, ()))
            await self._put_to_sleep(calm, turn << _FIRST_TURN, pace)
            await self._list(_TURN_MASK & ~(turn << _FIRST_TURN), pace)
            await self._take_refusals(pace)
            await self._end_missing(expected, turn, pace)
        else:
            self._by_turn.clear()
            await self._list(0, pace)
            await self._take_refusals(pace)
            await self._tracker.sweep(self.known, self._poll)
        self._complete = True

    async def forget(self) -> None:
        self._by_turn.clear()
        self._calm.clear()
        self._refusals.close()
        await self._tracker.sweep(self.known, -1)

    def _prepare(self) -> None:
        before, self._problems = self._problems, write_settings(SETTINGS)
        for key in self._problems.keys() - before.keys():
            logger.warning("Flow records lack counts or exact times: %s", self._problems[key])

    async def _put_to_sleep(self, calm: list[bytes], turn: int, pace: Pace) -> None:
        chosen = iter(calm)
        with conntrack.connect() as sock:
            while named := list(islice(chosen, _BATCH)):
                conntrack.set_marks(sock, named, ASLEEP_MARK.mask | turn, ASLEEP_MARK.mask | _TURN_MASK)
                if pace.due():
                    await pace.yield_to_loop()

    async def _list(self, without: int, pace: Pace) -> None:
        with conntrack.connect() as sock:
            dump = conntrack.dump(sock, without=without)
            # In a thread, because the kernel may take long to fill a datagram of a filtered dump.
            while datagrams := await asyncio.to_thread(lambda: list(islice(dump, DATAGRAMS))):
                for data in datagrams:
                    self._read(data)
                    if pace.due():
                        await pace.yield_to_loop()

    async def _take_refusals(self, pace: Pace) -> None:
        """Report refused connections. Call it after the dump, which may have listed or missed them."""
        ours, deleted = [], self._lookups.deleted
        try:
            for each in self._refusals.read():
                if each.zone in ZONE.values():
                    ours.append(each)
                else:  # the reset has also deleted the entries for the connection's NAT
                    ways = each.original, each.reply
                    deleted[each.zone, each.original] = deleted[each.zone, each.reply] = ways
                if pace.due():
                    await pace.yield_to_loop()
            for each in ours:
                self._refuse(each)
                if pace.due():
                    await pace.yield_to_loop()
        finally:
            deleted.clear()

    def _refuse(self, refusal: Refusal) -> None:
        key = refusal.message[_KEY_START : _KEY_END + 2 * LENGTHS(refusal.message)[1]]
        shard = self.known.of(key)
        connection: Connection
        if key in shard and shard[key].stamp == refusal.stamp:  # a poll has seen its SYN
            connection = shard.pop(key)
        else:
            connection = Connection(refusal.original, *refusal.reply[1:3], self._start(refusal.stamp))
        if not connection.allowed:
            self._tracker.admit(connection, refusal.mark, 0, False, self._snat)
        self._tracker.update(connection, refusal.counts, "CLOSE")
        self._tracker.end(connection)

    def _start(self, stamp: int) -> float:
        return stamp / 1e9 - self._epoch if stamp else time.monotonic()

    async def _end_missing(self, expected: Iterator[_Entry], turn: int, pace: Pace) -> None:
        while batch := list(islice(expected, _BATCH)):
            for entry in batch:
                if entry.poll != self._poll and entry.turn in (_AWAKE, turn) and not entry.gone:
                    self._tracker.end(self.known.of(entry.key).pop(entry.key))
            if pace.due():
                await pace.yield_to_loop()

    def _read(self, data: bytes) -> None:
        """Process one datagram of a conntrack dump. Inlined for speed: it takes half of a poll's time."""
        poll, shards, by_turn, calm = self._poll, self.known.shards, self._by_turn, self._calm
        update, state_name = self._tracker.update, TCP_STATES.get
        most = len(self.known) // 6 + 1  # to sleep at once, so that turns are of about one size
        end, size = 0, len(data)
        while (offset := end) < size:
            length, of_way = LENGTHS(data, offset)
            end += length
            key = data[offset + _KEY_START : offset + _KEY_END + 2 * of_way]
            entry = shards[hash(key) % SHARDS].get(key)
            if not (
                entry is not None
                and entry.allowed
                and (shape := entry.shape).length == length
                and (news := shape.order(shape.unpack(data, offset)))[4] == entry.stamp != 0
            ):  # a matching timestamp proves that the layout is unchanged
                if not key.endswith(_OURS):
                    continue
                entry, news = self._take(entry, key, data[offset:end])
            busy = False
            if (progress := _progress(news)) != entry.progress:
                busy, entry.progress, entry.active = entry.active == poll - 1, progress, poll
                update(entry, news[:4], state_name(news[5], ""))
            entry.poll = poll
            turn = news[7] >> _FIRST_TURN  # a small number, which needs no object of its own
            if strange := turn not in _KNOWN_TURNS:  # foreign bits, which no poll would list
                turn = _AWAKE
            entry.turn = turn
            by_turn[turn].append(entry)
            if strange or (turn == _AWAKE and not busy and len(calm) < most):
                calm.append(entry.shape.marking_head + key)

    def _take(self, entry: _Entry | None, key: bytes, message: bytes) -> tuple[_Entry, tuple[Any, ...]]:
        """Fully parse a message. Return its connection, created if new, and its changing values."""
        for shape in self._shapes[len(message)]:
            if shape.fits(message):
                break
        else:
            self._shapes[len(message)].append(shape := Shape(message, key))
        values = shape.read(message)
        news = values[7:15]
        stamp, _, status, mark, label = values[11:]
        if entry is not None and stamp != entry.stamp:  # the port is used again
            self._tracker.end(entry)
            entry = None
        if entry is None:
            start = self._start(stamp)
            entry = _Entry(values[:5], values[5], values[6], start, key=key, shape=shape, stamp=stamp)
            self.known.of(key)[key] = entry
        entry.shape = shape
        # Recheck only after a new packet, because the record of a denial expires before the entry.
        if not entry.allowed and _progress(news) != entry.progress:
            label = int.from_bytes(label or b"", sys.byteorder)
            self._tracker.admit(entry, mark, label, bool(status & ASSURED), self._snat)
        return entry, news


def _progress(news: tuple[int, ...]) -> int:
    """Return a value that changes when a connection is active, for comparison between polls.

    It is based on the packet counts or, without conntrack accounting, on the TCP state and status.
    """
    return (news[0] + news[2] or news[6]) << 4 | news[5]

"""Polls the kernel's conntrack table. Most connections are silent from one poll to the next, and the
kernel lists them in the same order. So each remembers which came after it, and a silent one costs one
comparison. The order is only a guess: where that fails, the connection is looked up."""

from __future__ import annotations

import asyncio
import socket
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from itertools import chain, islice
from pathlib import Path
from typing import Any

from agent.flowexport import clock, entries, figures
from agent.flowexport.config import PROTOCOLS
from agent.flowexport.connection import Connection, Way
from agent.flowexport.entries import ASSURED, TCP_STATES, Shape
from agent.flowexport.shards import Sharded
from agent.flowexport.tracker import Tracker
from agent.nodes import conntrack
from agent.nodes.gateway import write_settings
from agent.pipeline.registers import SNAT_ZONE, ZONE
from apiserver.pace import Pace
from runtime import log

logger = log.get(__name__)

SETTINGS = {"net/netfilter/nf_conntrack_acct": "1", "net/netfilter/nf_conntrack_timestamp": "1"}
DATAGRAMS = 32  # that a thread fetches
_MAXIMUM = Path("/proc/sys/net/netfilter/nf_conntrack_max")
_OURS = tuple(conntrack.attribute(conntrack.ZONE, zone.to_bytes(2)) for zone in ZONE.values())
_PADDING = bytes(1024)  # a glance at the last message may be one for a longer shape


class Lookups:
    """Single connections of the kernel. Nothing is found where it does not answer."""

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def find(self, way: Way, zone: int = 0) -> tuple[Way, Way] | None:
        if way[0] not in PROTOCOLS.values():
            return None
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


class _Entry(Connection, gc=True):  # without gc, Python would free a chain of them by recursion
    stamp: int = 0  # the kernel's, of its start
    shape: Shape | None = None
    length: int = 0
    glance: Callable[[bytes, int], tuple[Any, ...]] = entries.key  # see Shape
    silent: tuple[Any, ...] = ()  # what that gave last
    following: _Entry | None = None

    def end(self) -> None:
        self.gone, self.silent, self.shape, self.following = True, (), None, None


class KernelConntrack:
    def __init__(self, tracker: Tracker, lookups: Lookups) -> None:
        self.known = Sharded[bytes, _Entry]()
        self._tracker = tracker
        self._snat = lookups.snat
        self._shapes: defaultdict[int, list[Shape]] = defaultdict(list)  # by length
        self._problems: dict[str, str] = {}
        self._poll = 0
        self._epoch = 0.0
        self._head = self._last = _Entry((0, b"", 0, b"", 0), b"", 0, 0)  # stands before the first
        self._missed: list[_Entry | None] = []  # those that were expected in vain
        self._seen = self._others = 0

    async def poll(self) -> None:
        """Raises OSError."""
        await asyncio.to_thread(self._prepare)
        self._poll += 1
        self._epoch = clock.epoch()
        self._last, self._missed, self._seen, self._others = self._head, [], 0, 0
        pace = Pace()
        with conntrack.connect() as sock:
            dump = conntrack.dump(sock)
            # In a sparse table the kernel searches long for a datagram. One that fills so many is dense.
            first = await asyncio.to_thread(lambda: list(islice(dump, DATAGRAMS)))
            for data in chain(first, dump):
                self._read(data)
                if pace.due():
                    await pace.rest()
        await self._sweep(pace)
        figures.TOTAL.set(self._seen + self._others)

    async def _sweep(self, pace: Pace) -> None:
        self._missed.append(self._last.following)
        self._last.following = None
        while self._missed:
            entry = self._missed.pop()
            if entry is not None and entry.poll != self._poll and not entry.gone:
                self._missed.append(entry.following)
                key = entry.silent[1]
                self._tracker.end(self.known.of(key).pop(key))
            if pace.due():
                await pace.rest()
        if len(self.known) != self._seen:  # a poll that broke off, or listed some twice, has cut the chain
            await self._tracker.sweep(self.known, self._poll)

    def _prepare(self) -> None:
        before, self._problems = self._problems, write_settings(SETTINGS)
        for key in self._problems.keys() - before.keys():
            logger.warning("Flow records lack counts or exact times: %s", self._problems[key])
        figures.MAXIMUM.set(int(_MAXIMUM.read_text()))

    def _read(self, data: bytes) -> None:
        last, poll, offset, end, seen = self._last, self._poll, 0, len(data), 0
        data += _PADDING
        while offset < end:
            entry = last.following
            if entry is not None:
                glance = entry.glance  # called as a method, it would be searched for in the class first
                now = glance(data, offset)
            if entry is None or (now != entry.silent and not self._count(entry, now, data, offset)):
                length, key = entries.key(data, offset)
                if not key.endswith(_OURS):
                    offset += length
                    self._others += 1
                    continue
                expected, entry = entry, self._take(data, offset, length, key)
                if entry is not expected:
                    last.following = entry
                    if expected is not None:
                        self._missed.append(expected)
            if entry.poll != poll:
                entry.poll = poll
                seen += 1
            offset += entry.length
            last = entry
        self._last = last
        self._seen += seen

    def _count(self, entry: _Entry, now: tuple[Any, ...], data: bytes, offset: int) -> bool:
        """Whether the message is of this allowed connection, which has had packets."""
        shape = entry.shape
        if shape is None or not entry.allowed:
            return False
        size, key, _ = entry.silent
        if now[1] != key or now[0] != size:
            return False
        news = shape.news(data, offset)
        # A stamp in its place proves the shape.
        if news[4] != entry.stamp or not (entry.stamp or shape.fits(data, offset)):
            return False
        entry.silent = size, key, now[2]
        self._tracker.update(entry, news[:4], TCP_STATES.get(news[5], ""))
        return True

    def _take(self, data: bytes, offset: int, length: int, key: bytes) -> _Entry:
        entry = self.known.of(key).get(key)
        if entry is not None and entry.glance(data, offset) == entry.silent:
            return entry
        for shape in self._shapes[length]:
            if shape.fits(data, offset):
                break
        else:
            shape = Shape(data[offset : offset + length])
            self._shapes[length].append(shape)
        values, tracker = shape.read(data, offset), self._tracker
        stamp, state, status, mark, label = values[11:]
        if entry is not None:
            key = entry.silent[1]  # equal bytes are kept once
            if stamp != entry.stamp:  # the port is used again
                self._seen -= entry.poll == self._poll
                self._missed.append(entry.following)
                tracker.end(entry)
                entry = None
        if entry is None:
            start = stamp / 1e9 - self._epoch if stamp else time.monotonic()
            entry = self.known.of(key)[key] = _Entry(values[:5], values[5], values[6], start, stamp=stamp)
        sign = shape.glance(data, offset)[2]
        entry.glance, entry.length, entry.silent = shape.glance, shape.length, (shape.length, key, sign)
        entry.shape = shape
        if not entry.allowed:
            label = int.from_bytes(label or b"", sys.byteorder)
            tracker.admit(entry, mark, label, bool(status & ASSURED), self._snat)
        tracker.update(entry, values[7:11], TCP_STATES.get(state, ""))
        return entry

"""Polls the kernel's conntrack table. Most connections are silent from one poll to the next: each of these
costs one look into a dictionary and one comparison of bytes."""

from __future__ import annotations

import asyncio
import socket
import struct
import sys
import time
from collections import defaultdict
from itertools import islice
from pathlib import Path

from agent.flowexport import clock, entries, figures
from agent.flowexport.config import PROTOCOLS
from agent.flowexport.connection import Connection, Way
from agent.flowexport.entries import ASSURED, TCP_STATES, Shape
from agent.flowexport.tracker import Tracker
from agent.nodes import conntrack
from agent.nodes.conntrack import HEADERS
from agent.nodes.gateway import write_settings
from agent.pipeline.registers import SNAT_ZONE, ZONE
from apiserver.pace import Pace
from runtime import log

logger = log.get(__name__)

SETTINGS = {"net/netfilter/nf_conntrack_acct": "1", "net/netfilter/nf_conntrack_timestamp": "1"}
DATAGRAMS = 32  # that a thread fetches at once: the kernel may search long for the next
_MAXIMUM = Path("/proc/sys/net/netfilter/nf_conntrack_max")
_OURS = tuple(conntrack.attribute(conntrack.ZONE, zone.to_bytes(2)) for zone in ZONE.values())
_LENGTHS = struct.Struct("=I16xH").unpack_from  # of a message, and of its first attribute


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


class KernelConntrack:
    def __init__(self, tracker: Tracker, lookups: Lookups) -> None:
        self.known: dict[bytes, Connection] = {}  # by the first three attributes: both ways, and the zone
        self._tracker = tracker
        self._snat = lookups.snat
        self._shapes: defaultdict[int, list[Shape]] = defaultdict(list)  # by length
        self._problems: dict[str, str] = {}
        self._poll = 0
        self._epoch = 0.0

    async def poll(self) -> None:
        """Raises OSError."""
        await asyncio.to_thread(self._prepare)
        self._poll += 1
        self._epoch = clock.epoch()
        total, pace = 0, Pace()
        with conntrack.connect() as sock:
            dump = conntrack.dump(sock)
            while datagrams := await asyncio.to_thread(lambda: list(islice(dump, DATAGRAMS))):
                for data in datagrams:
                    total += self._read(data)
                    if pace.due():
                        await pace.rest()
        await self._tracker.sweep(self.known, self._poll)
        figures.TOTAL.set(total)

    def _prepare(self) -> None:
        before, self._problems = self._problems, write_settings(SETTINGS)
        for key in self._problems.keys() - before.keys():
            logger.warning("Flow records lack counts or exact times: %s", self._problems[key])
        figures.MAXIMUM.set(int(_MAXIMUM.read_text()))

    def _read(self, data: bytes) -> int:
        get, poll, has, heads = self.known.get, self._poll, data.startswith, _LENGTHS
        offset, end, count = 0, len(data), 0
        while offset < end:
            length, of_way = heads(data, offset)
            first = offset + HEADERS
            key = data[first : first + 2 * of_way + 8]
            connection = get(key)
            if connection is not None and has(connection.sign, offset + connection.sign_at):
                connection.poll = poll
            elif key.endswith(_OURS):
                self._take(data, offset, length, key, connection)
            offset += length
            count += 1
        return count

    def _take(self, data: bytes, offset: int, length: int, key: bytes, connection: Connection | None) -> None:
        for shape in self._shapes[length]:
            if shape.fits(data, offset):
                break
        else:
            shape = Shape(data[offset : offset + length])
            self._shapes[length].append(shape)
        values, tracker = shape.read(data, offset), self._tracker
        stamp, state, status, mark, label = values[11:]
        if connection is not None and stamp != connection.stamp:  # the port is used again
            tracker.end(connection)
            connection = None
        if connection is None:
            start = stamp / 1e9 - self._epoch if stamp else time.monotonic()
            connection = self.known[key] = Connection(values[:5], values[5], values[6], start)
            connection.stamp = stamp
        sign = shape.sign
        connection.poll, connection.sign_at = self._poll, sign.start
        connection.sign = data[offset + sign.start : offset + sign.stop]
        if not connection.allowed:
            label = int.from_bytes(label or b"", sys.byteorder)
            tracker.admit(connection, mark, label, bool(status & ASSURED), self._snat)
        tracker.update(connection, values[7:11], TCP_STATES.get(state, ""))

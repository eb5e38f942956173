"""What a collector tells the aggregator, over a socket pair."""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Callable
from typing import TypeVar

import msgspec

from apis.flow.batch import Batch

QUIET_SECONDS = 0.05
_LENGTH = struct.Struct("!I")
T = TypeVar("T")


class Delivery(msgspec.Struct, array_like=True):
    batches: list[Batch]
    incidents: dict[str, tuple[str, int]]  # by kind: the first one's sentence, and how many there were
    exporters: int  # that are connected


def write(writer: asyncio.StreamWriter, message: object) -> None:
    data = msgspec.msgpack.encode(message)
    writer.write(_LENGTH.pack(len(data)) + data)


async def read(reader: asyncio.StreamReader, kind: type[T]) -> T:
    """Raises EOFError and OSError."""
    (length,) = _LENGTH.unpack(await reader.readexactly(_LENGTH.size))
    return msgspec.msgpack.decode(await reader.readexactly(length), type=kind)


class Relay:
    def __init__(self, writer: asyncio.StreamWriter) -> None:
        self._writer = writer
        self._incidents: dict[str, tuple[str, int]] = {}
        self._exporters = self._deliveries = 0
        self._news = asyncio.Event()
        self._turn = asyncio.Lock()  # however many exporters send, handshakes get every other step

    def note(self, kind: str, text: str, *values: object, count: int = 1) -> None:
        sentence, before = self._incidents.get(kind) or (text % values, 0)
        self._incidents[kind] = sentence, before + count
        self._news.set()

    def count_exporters(self, change: int) -> None:
        self._exporters += change
        self._news.set()

    async def feed(self, decode: Callable[[], list[Batch]]) -> None:
        """Waits while the aggregator is behind. Meanwhile the exporter is not read from."""
        async with self._turn:
            await self._writer.drain()
            self.send(decode())
            await asyncio.sleep(0)

    def send(self, batches: list[Batch]) -> None:
        write(self._writer, Delivery(batches, self._incidents, self._exporters))
        self._deliveries += 1
        self._incidents = {}
        self._news.clear()

    async def quiet(self) -> None:
        """Until nothing comes any more."""
        before = -1
        while before != self._deliveries or self._turn.locked():
            before = self._deliveries
            await asyncio.sleep(QUIET_SECONDS)

    async def run(self) -> None:
        """Tells the news that no records take along."""
        while True:
            await self._news.wait()
            await self.feed(list)

"""Send a collector's records and events to the aggregator over a socket pair."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import msgspec

from apis.flow.batch import Batch
from runtime import worker

QUIET_SECONDS = 0.05


class Delivery(msgspec.Struct, array_like=True):
    batches: list[Batch]
    incidents: dict[str, tuple[str, int]]  # by kind: the first error message and the count
    exporters: int  # that are connected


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
        """Decode and forward records. Waits while the aggregator is behind, which slows the exporter down."""
        async with self._turn:
            await self._writer.drain()
            self.send(decode())
            await asyncio.sleep(0)

    def send(self, batches: list[Batch]) -> None:
        worker.write(self._writer, Delivery(batches, self._incidents, self._exporters))
        self._deliveries += 1
        self._incidents = {}
        self._news.clear()

    async def quiet(self) -> None:
        """Wait until no more records arrive."""
        before = -1
        while before != self._deliveries or self._turn.locked():
            before = self._deliveries
            await asyncio.sleep(QUIET_SECONDS)

    async def run(self) -> None:
        """Send pending events when there are no records to carry them."""
        while True:
            await self._news.wait()
            await self.feed(list)

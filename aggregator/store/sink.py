"""The store as the event loop sees it: records go in, questions take turns with the writes."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from aggregator import config
from aggregator.sinks.batching import BatchingSink
from aggregator.store.database import Answer, Database
from aggregator.store.questions import Question
from apis.flow.query import FlowQuery

INTERVAL = 1.0  # seconds between writes
QUESTION_SECONDS = 20.0


class FlowStore(BatchingSink):
    def __init__(self, settings: config.FlowStore, clock: Callable[[], float] = time.time) -> None:
        super().__init__("flowStore", INTERVAL)
        self.path = Path(settings.path) / "flows.duckdb"
        self._database = Database(self.path, settings.max_size << 20, config.seconds(settings.retention))
        self._clock = clock
        self._turn = asyncio.Lock()  # a write waits for one question at most
        self._written = asyncio.Condition()

    def write(self, chunks: Sequence[bytes]) -> None:
        self._database.append(chunks, self._clock())

    def tend(self) -> None:
        self._database.trim(self._clock())

    def close(self) -> None:
        self._database.close()

    async def flush(self) -> bool:
        done = await super().flush()
        async with self._written:
            self._written.notify_all()
        return done

    async def wait(self, after: int) -> None:
        """Until there are records behind that sequence number."""
        async with self._written:
            await self._written.wait_for(lambda: self._database.newest > after)

    async def ask(self, query: FlowQuery, after: int | None = None) -> Answer:
        """See Question. Raises ValueError for a bad query, and Unavailable."""
        question = Question(query, self._clock(), after)
        async with self._turn:
            return await self.in_thread(self._ask, question)

    def _ask(self, question: Question) -> Answer:
        timer = threading.Timer(QUESTION_SECONDS, self._database.interrupt)
        timer.start()
        try:
            return self._database.ask(question)
        finally:
            timer.cancel()

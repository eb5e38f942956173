"""The store's asynchronous interface. Queries and writes alternate in one thread."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from aggregator import config
from aggregator.redaction import redact
from aggregator.sinks.batching import BatchingSink
from aggregator.store.database import Answer, Database
from aggregator.store.sql import SQLQuery
from apis.flow.query import FlowQuery
from runtime.pace import paced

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
        """Wait until there is a record with a sequence number above ``after``."""
        async with self._written:
            await self._written.wait_for(lambda: self._database.newest > after)

    async def ask(self, query: FlowQuery, after: int | None = None, redacted: bool = False) -> Answer:
        """Run a query (see SQLQuery). Raises ValueError if it is invalid, and Unavailable."""
        question = SQLQuery(query, self._clock(), after, redacted)
        async with self._turn:
            answer = await self.in_thread(self._ask, question)
        if redacted:
            own = (query.namespace,)
            answer.rows[:] = [(number, redact(flow, own)) async for number, flow in paced(answer.rows)]
        return answer

    def _ask(self, question: SQLQuery) -> Answer:
        timer = threading.Timer(QUESTION_SECONDS, self._database.interrupt)
        timer.start()
        try:
            return self._database.ask(question)
        finally:
            timer.cancel()

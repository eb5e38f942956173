"""The base of sinks with blocking libraries: a bounded queue, and a thread that writes it in batches.

Records are queued as bytes, so the bound holds however long they are. The default format is JSON lines, which
DuckDB and ClickHouse parse outside the interpreter.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from importlib import import_module
from typing import Any, TypeVar

import msgspec

from aggregator.sink import Sink
from apis.flow.query import KEPT
from apis.flow.record import Flow
from runtime import extras, log
from runtime.backoff import Backoff
from runtime.timeouts import wait_for_event

logger = log.get(__name__)

CHUNK = 500  # records; packing them, and any step of unpacking, takes about a millisecond
LATE = 1.5  # seconds of its end, after which a sink says what is at stake: the process has about four
json_lines = msgspec.json.Encoder().encode_lines
_slim = partial(
    msgspec.structs.replace, **dict.fromkeys({*Flow.__struct_fields__} - {field.name for field in KEPT}, 0)
)
T = TypeVar("T")


class Unavailable(Exception):
    """The destination is temporarily unavailable. The batch is retried."""


class Refused(Exception):
    """The destination rejected the batch permanently. The batch is dropped."""


def library(module: str) -> Any:
    """Import a module of the "sinks" extra. Raises Unavailable if it is not installed."""
    try:
        return import_module(module)
    except ImportError as error:
        raise Unavailable(f"{error}: {extras.remedy('sinks')}") from error


class BatchingSink(Sink):
    """A sink that queues records and writes them in batches from one thread.

    Subclasses implement ``write``, and optionally ``tend`` and ``close``. All three run in that thread.
    """

    queue_bytes = 64 << 20  # beyond it the oldest records are dropped
    batch_bytes = 16 << 20  # a backlog of this size is written without waiting for the interval
    batch_records = 1 << 20

    def __init__(self, name: str, interval: float) -> None:
        self.name = name
        self.sent = self.dropped = 0
        self.problem = ""
        self._interval = interval
        self._queue: deque[tuple[bytes, int]] = deque()
        self._bytes = self._records = 0
        self._writing = 0  # records; those of a write that was cancelled stay in doubt
        self._overflowing = False
        self._due = asyncio.Event()
        self._thread = ThreadPoolExecutor(1, name)

    def pack(self, flows: Sequence[Flow]) -> bytes:
        """Encode one or more records as a chunk for ``write``. This runs in the event loop."""
        return json_lines([_slim(flow) for flow in flows])

    def write(self, chunks: Sequence[bytes]) -> None:
        """Write one batch. Raises Unavailable, OSError or Refused."""
        raise NotImplementedError

    def tend(self) -> None:
        """Do optional maintenance at startup and in each interval without records. Raises like ``write``."""

    def close(self) -> None:
        pass

    async def in_thread(self, work: Callable[..., T], *arguments: object) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, work, *arguments)

    def take(self, flows: Sequence[Flow]) -> None:
        step = min(CHUNK, self.batch_records)
        for start in range(0, len(flows), step):
            part = flows[start : start + step]
            chunk = self.pack(part)
            self._queue.append((chunk, len(part)))
            self._bytes += len(chunk)
            self._records += len(part)
            while self._bytes > self.queue_bytes:
                self.dropped += self._pop()[1]
                if not self._overflowing:
                    logger.warning("%s does not keep up: the oldest records that wait are dropped", self.name)
                self._overflowing = True
        if self._has_batch():
            self._due.set()

    def lags(self) -> bool:
        return not self.problem and 2 * self._bytes > self.queue_bytes

    async def run(self) -> None:
        backoff, late = Backoff(initial=min(1.0, self._interval)), None
        try:
            while True:
                again = asyncio.get_running_loop().time() + self._interval
                if not await self.flush():
                    await backoff.wait()
                    continue
                backoff.reset()
                if not self._has_batch():
                    self._due.clear()
                    await wait_for_event(self._due, again)
        except asyncio.CancelledError:
            late = asyncio.get_running_loop().call_later(LATE, self._warn_of_delay)
            while self._queue and not self.problem:
                await self.flush()
            if self._records:
                logger.warning("%s stopped with %d records unwritten", self.name, self._records)
            while self._queue:
                self.dropped += self._pop()[1]
            raise
        finally:
            await self.in_thread(self.close)
            if late:
                late.cancel()

    def _warn_of_delay(self) -> None:
        text = "%s is to end, but its destination is slow: %d records may be lost"
        logger.warning(text, self.name, self._records + self._writing)

    async def flush(self) -> bool:
        """Writes one batch; False if it has to be tried again."""
        batch: list[tuple[bytes, int]] = []
        size = count = 0
        while self._queue and size < self.batch_bytes and count + self._queue[0][1] <= self.batch_records:
            batch.append(self._pop())
            size, count = size + len(batch[-1][0]), count + batch[-1][1]
        try:
            await self._write([chunk for chunk, _ in batch], count)
        except Refused as error:
            self.dropped += count
            self._report(str(error))
        except (Unavailable, OSError) as error:
            self._queue.extendleft(reversed(batch))
            self._bytes += size
            self._records += count
            self._report(str(error))
            return False
        except Exception as error:  # the supervisor logs it, and runs the sink again
            self.dropped += count
            self.problem = f"a batch ended with {type(error).__name__}"
            raise
        else:
            self.sent += count
            self._overflowing &= self._has_batch()
            self._report("")
        return True

    async def _write(self, chunks: Sequence[bytes], count: int) -> None:
        self._writing += count
        try:
            await (self.in_thread(self.write, chunks) if chunks else self.in_thread(self.tend))
        except Exception:
            self._writing -= count
            raise
        self._writing -= count

    def _has_batch(self) -> bool:
        return self._bytes >= self.batch_bytes or self._records >= self.batch_records

    def _pop(self) -> tuple[bytes, int]:
        chunk, count = self._queue.popleft()
        self._bytes -= len(chunk)
        self._records -= count
        return chunk, count

    def _report(self, problem: str) -> None:
        if problem and not self.problem:
            logger.error("Failed to write records to %s: %s", self.name, problem)
        elif self.problem and not problem:
            logger.info("%s works again; %d records were dropped so far", self.name, self.dropped)
        self.problem = problem

"""Detect a hung controller, so that the agent can fail over to another replica or do without one.

The kernel keeps a hung process's TCP connections alive. So the controller sends a heartbeat every 0.2 s
(``beats=1``, apiserver.agentwatch), and silence ends the stream. Each failover doubles the timeout, so that
agents do not overload busy controllers by switching back and forth. In a large cluster, the agent asks
for fewer heartbeats and extends its timeouts by the same factor (`runtime.clustersize`).

The only controller sends fewer heartbeats, and silence does not end its stream. If it is merely overloaded,
thousands of handshakes and snapshots would make that worse.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from client.errors import Silent
from runtime.loopclock import loop_time

SILENCE = 0.5  # maximum seconds between heartbeats
OPENING = 3.0  # seconds to wait for the response to start, and between chunks of a snapshot
LONGEST = 32  # maximum timeout multiplier
CALM = 300.0  # seconds without a timeout before the multiplier resets
GRACE = 0.02  # extra seconds to read data that arrived while this process was stalled
SOLE_BEAT_FACTOR = 5  # the only controller sends a heartbeat every second
SOLE_SILENCE = 8.0  # seconds that it may be silent, in addition to two heartbeat periods


class HeartbeatMonitor:
    """Applies heartbeat timeouts, and keeps their backoff across successive streams.

    ``min_timeout`` raises any shorter timeout to that many seconds.
    """

    def __init__(self, min_timeout: float = 0.0) -> None:
        self._min_timeout = min_timeout
        self._patience = 1  # timeout multiplier
        self._alarm = float("-inf")

    @asynccontextmanager
    async def monitor(
        self,
        opening: AbstractAsyncContextManager[AsyncIterable[bytes]],
        lively: Callable[[], bool],
        factor: int = 1,
    ) -> AsyncIterator[AsyncIterable[bytes]]:
        """Open and monitor a watch stream. Raises Silent if the controller does not respond or stops sending.

        ``lively`` returns whether the agent can expect heartbeats yet. ``factor`` multiplies the timeouts.
        """
        if loop_time() - self._alarm > CALM:
            self._patience = 1
        limit = self._timeout(OPENING * factor)
        try:
            async with asyncio.timeout(limit) as opened, opening as chunks:
                opened.reschedule(None)
                yield self._listen(chunks, lively, factor)
        except TimeoutError:
            raise self._silent(limit) from None

    async def _listen(
        self, chunks: AsyncIterable[bytes], lively: Callable[[], bool], factor: int
    ) -> AsyncIterator[bytes]:
        def fail(limit: float) -> None:
            raise self._silent(limit)

        source = aiter(chunks)
        while True:
            chunk = await _next(source, self._timeout((SILENCE if lively() else OPENING) * factor), fail)
            if chunk is None:
                return
            yield chunk

    async def observe(
        self, chunks: AsyncIterable[bytes], on_silence: Callable[[Silent], None], factor: int = 1
    ) -> AsyncIterator[bytes]:
        """Yield the chunks of the only controller's stream, and call ``on_silence`` once for each pause."""
        source = aiter(chunks)
        while True:
            if loop_time() - self._alarm > CALM:
                self._patience = 1
            limit = self._timeout(SOLE_SILENCE + 2 * factor)
            chunk = await _next(source, limit, lambda seconds: on_silence(self._silent(seconds)))
            if chunk is None:
                return
            yield chunk

    def _timeout(self, seconds: float) -> float:
        return max(seconds, self._min_timeout) * self._patience

    def _silent(self, limit: float) -> Silent:
        self._alarm = loop_time()
        self._patience = min(self._patience * 2, LONGEST)
        return Silent(f"the controller has been silent for {limit:g} s")


async def _next(source: AsyncIterator[bytes], limit: float, on_late: Callable[[float], None]) -> bytes | None:
    """Return the next chunk, or None at the end. After ``limit`` seconds, call ``on_late`` and wait on."""
    coming = asyncio.ensure_future(anext(source, None))
    try:
        done, _ = await asyncio.wait({coming}, timeout=limit)
        if not done and not (await asyncio.wait({coming}, timeout=GRACE))[0]:
            on_late(limit)
            await asyncio.wait({coming})
    finally:
        if not coming.done():
            coming.cancel()
            await asyncio.wait({coming})
    return coming.result()

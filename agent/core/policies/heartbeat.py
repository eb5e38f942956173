"""Detect a hung controller, so that the agent can fail over to another replica.

The kernel keeps a hung process's TCP connections alive. So the controller sends a heartbeat every 0.2 s
(``beats=1``, apiserver.agentwatch), and silence ends the stream. Each failover doubles the timeout, so that
agents do not overload busy controllers by switching back and forth. In a large cluster, the agent asks
for fewer heartbeats and extends its timeouts by the same factor (`runtime.clustersize`).
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterable, AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager

from client.errors import Silent

SILENCE = 0.5  # maximum seconds between heartbeats
OPENING = 3.0  # seconds to wait for the response to start, and between chunks of a snapshot
LONGEST = 32  # maximum timeout multiplier
CALM = 300.0  # seconds without a timeout before the multiplier resets
GRACE = 0.02  # extra seconds to read data that arrived while this process was stalled


class HeartbeatMonitor:
    """Applies heartbeat timeouts, and keeps their backoff across successive streams."""

    def __init__(self) -> None:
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
        if time.monotonic() - self._alarm > CALM:
            self._patience = 1
        patience = self._patience * factor
        limit = OPENING * patience
        try:
            async with asyncio.timeout(limit) as opened, opening as chunks:
                opened.reschedule(None)
                yield self._listen(chunks, lively, patience)
        except TimeoutError:
            raise self._silent(limit) from None

    async def _listen(
        self, chunks: AsyncIterable[bytes], lively: Callable[[], bool], patience: int
    ) -> AsyncIterator[bytes]:
        source = aiter(chunks)
        while True:
            limit = (SILENCE if lively() else OPENING) * patience
            coming = asyncio.ensure_future(anext(source, None))
            try:
                done, _ = await asyncio.wait({coming}, timeout=limit)
                if not done and not (await asyncio.wait({coming}, timeout=GRACE))[0]:
                    raise self._silent(limit)
            finally:
                if not coming.done():
                    coming.cancel()
                    await asyncio.wait({coming})
            chunk = coming.result()
            if chunk is None:
                return
            yield chunk

    def _silent(self, limit: float) -> Silent:
        self._alarm = time.monotonic()
        self._patience = min(self._patience * 2, LONGEST)
        return Silent(f"the controller has been silent for {limit:g} s")

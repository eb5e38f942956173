"""Limit concurrent requests to another server, raising the limit gradually.

Each needs its own connection, and a TLS handshake costs both sides as much as ten requests. The limit
therefore starts low. It doubles while the process is mostly idle, and grows by one while it is busy.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

FIRST: Final = 4
LOOK_SECONDS: Final = 0.1
_BUSY = 0.25  # CPU time as a fraction of wall time


class SlowStart:
    """A semaphore whose size grows up to ``most``."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._askers = 0  # waiting or running
        self._timer: asyncio.TimerHandle | None = None
        self._begin()

    def _begin(self) -> None:
        self._size = min(FIRST, self._most)
        self._slots = asyncio.Semaphore(self._size)

    @asynccontextmanager
    async def turn(self, seconds: float) -> AsyncIterator[None]:
        """Wait up to ``seconds`` for a slot, then hold it for up to ``seconds``. Raises TimeoutError.

        With one shared timeout, every request in a long queue would time out just after starting and lose its
        connection.
        """
        self._askers += 1
        if self._timer is None:
            self._look_later()
        try:
            async with asyncio.timeout(seconds) as limit, self._slots:
                limit.reschedule(asyncio.get_running_loop().time() + seconds)
                yield
        finally:
            self._askers -= 1
            if not self._askers:
                self._begin()

    def _look_later(self) -> None:
        if self._size < min(self._askers, self._most):
            since = time.monotonic(), time.thread_time()
            self._timer = asyncio.get_running_loop().call_later(LOOK_SECONDS, self._look, *since)

    def _look(self, began: float, worked: float) -> None:
        self._timer = None
        busy = time.thread_time() - worked > _BUSY * (time.monotonic() - began)
        lacking = range(self._size, min(self._askers, self._most))
        for _ in lacking[: 1 if busy else self._size]:
            self._size += 1
            self._slots.release()
        self._look_later()

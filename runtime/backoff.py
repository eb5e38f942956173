"""Exponential backoff with jitter."""

from __future__ import annotations

import asyncio
import random

from runtime.loopclock import loop_time


class Backoff:
    """Retry delays that grow from ``initial`` to ``maximum`` seconds.

    ``jitter`` is the random fraction of each delay (0.5 draws from its upper half), so that agents do not all
    reconnect at once. Call ``reset`` after a success, or set ``reset_after`` to start over after that many
    seconds without a failure.
    """

    __slots__ = ("_failed_at", "_next", "factor", "initial", "jitter", "maximum", "reset_after")

    def __init__(
        self,
        initial: float = 0.2,
        maximum: float = 30.0,
        factor: float = 2.0,
        jitter: float = 0.5,
        reset_after: float | None = None,
    ) -> None:
        self.initial = initial
        self.maximum = maximum
        self.factor = factor
        self.jitter = jitter
        self.reset_after = reset_after
        self._next = initial
        self._failed_at = float("-inf")

    def reset(self) -> None:
        self._next = self.initial

    def next(self) -> float:
        """Record a failure and return the delay before the retry."""
        now = loop_time()
        if self.reset_after is not None and now - self._failed_at > self.reset_after + self._next:
            self.reset()
        self._failed_at = now
        delay = self._next
        self._next = min(self.maximum, delay * self.factor)
        return delay * (1 - self.jitter * random.random())

    async def wait(self) -> None:
        await asyncio.sleep(self.next())

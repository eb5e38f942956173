"""Deduplicate concurrent identical requests."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Hashable
from typing import Any, Final, Generic, TypeVar

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")

PATIENCE: Final = 2.0
"""Seconds to wait for a review before using a stale result. An unreachable Kubernetes API never responds, and
each agent request needs two reviews."""


class _SharedCall(Generic[V]):
    __slots__ = ("task", "waiting")

    def __init__(self, task: asyncio.Task[V]) -> None:
        self.task = task
        self.waiting = 0


class SingleFlight(Generic[K, V]):
    """Shares one call among concurrent callers with the same key.

    The call is cancelled with its last caller, so that short-lived clients cannot pile up requests.
    """

    def __init__(self) -> None:
        self._questions: dict[K, _SharedCall[V]] = {}

    async def answer(
        self, key: K, ask: Callable[[], Coroutine[Any, Any, V]], patience: float | None = None
    ) -> V:
        """Call ``ask``, or join the running call with the same key, and return its result.

        Raises TimeoutError after ``patience`` seconds, while the call continues.
        """
        question = self._questions.get(key)
        if question is None:
            question = self._questions[key] = _SharedCall(asyncio.create_task(ask()))
            question.task.add_done_callback(lambda _: self._forget(key, question))
        question.waiting += 1
        try:
            async with asyncio.timeout(patience):
                return await asyncio.shield(question.task)
        except asyncio.CancelledError:
            if question.waiting == 1:
                self._forget(key, question)
                question.task.cancel()
            raise
        finally:
            question.waiting -= 1

    def _forget(self, key: K, question: _SharedCall[V]) -> None:
        if self._questions.get(key) is question:
            del self._questions[key]
        if question.task.done() and not question.task.cancelled():
            question.task.exception()  # mark as retrieved: there may be no waiter left

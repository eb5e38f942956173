"""Share the review workers fairly between Namespaces and between users."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final
from weakref import WeakValueDictionary

from runtime.quota import Quota, QuotaExceeded, Usage

WORKERS: Final = 2
CAPACITY: Final = 64  # running and waiting; well below the API server's limit on requests in flight


class Scheduler:
    """Shares the workers fairly by letting each Namespace and each user run or queue one review at a time.

    The workers' queue is first in, first out, so a review waits there for at most one review per other
    Namespace.
    """

    def __init__(self, per_namespace: int) -> None:
        self._pending = Quota(
            "pending change reviews",
            capacity=CAPACITY,
            reserved=0,
            per_namespace=per_namespace,
            setting="namespaceLimits.changeReviews",
        )
        self.workers = asyncio.Semaphore(WORKERS)
        self._users: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._namespaces: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def usage(self) -> Usage:
        return self._pending.usage()

    @asynccontextmanager
    async def turn(self, namespace: str, user: str) -> AsyncIterator[None]:
        """Wait until neither the Namespace nor the user has another review running or queued for a worker.

        Raises QuotaExceeded at once if too many reviews are pending.
        """
        user_lock = self._users.setdefault(user, asyncio.Lock())
        namespace_lock = self._namespaces.setdefault(namespace, asyncio.Lock())
        # Half of the capacity is reserved for Namespaces and users that have no review pending.
        if self.usage().used >= CAPACITY // 2 and (self._pending.used_by(namespace) or user_lock.locked()):
            raise QuotaExceeded(
                "Many change reviews are pending: wait until your earlier ones have finished."
            )
        ticket = object()
        self._pending.acquire(ticket, namespace)
        try:
            async with user_lock, namespace_lock:
                yield
        finally:
            self._pending.release(ticket)

"""The work queue shared by all built-in controllers.

Work is deduplicated by key. One task drains the queue in time slices, so a burst of changes cannot block the
event loop. Failed work is logged and retried with backoff; it never ends the process.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Hashable

from lab.api.journal import JournalWriteError
from runtime.pace import SLICE_SECONDS, Pace
from runtime.workqueue import ReconcileLoop, Retry, WorkQueue

_log = logging.getLogger(__name__)
_FULL_SECONDS = 1.0
Work = Callable[[], None]


class Reactor:
    def __init__(self) -> None:
        self._waiting: dict[Hashable, Work] = {}  # in order of arrival
        self._failed: dict[Hashable, Work] = {}
        self._loop = ReconcileLoop("lab-controllers", self._drain_slice)
        self._retries = WorkQueue(self._retry, name="lab-retries", expected=(Exception,), workers=1)

    def soon(self, key: Hashable, work: Work) -> None:
        """Queue the work unless its key is already queued."""
        if key not in self._waiting:
            self._waiting[key] = work
            self._loop.trigger()

    def drain(self, seconds: float | None = None) -> bool:
        """Run queued work until none is left. Returns False if ``seconds`` elapse first."""
        pace = None if seconds is None else Pace(seconds)
        while self._waiting:
            key = next(iter(self._waiting))
            work = self._waiting.pop(key)
            try:
                work()
                if self._failed.pop(key, None):
                    self._retries.discard(key)
            except Exception as error:
                if key not in self._failed and not isinstance(error, JournalWriteError):
                    _log.warning("Failed to reconcile %s, retrying", key, exc_info=True)
                self._failed[key] = work
                self._retries.add_unless_waiting(key)
            if pace is not None and pace.due():
                return not self._waiting
        return True

    async def _drain_slice(self) -> None:
        if not self.drain(SLICE_SECONDS):
            self._loop.trigger()

    async def _retry(self, key: Hashable) -> None:
        if key in self._failed:
            try:
                self._failed[key]()
            except JournalWriteError:
                raise Retry(_FULL_SECONDS) from None  # the disk is full, and the journal has logged it
            del self._failed[key]

    async def run(self) -> None:
        """Drain the queue until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._loop.run())
            group.create_task(self._retries.run())

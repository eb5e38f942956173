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

_log = logging.getLogger(__name__)
_RETRIES = 8
_FULL_SECONDS = 1.0
Work = Callable[[], None]


class Reactor:
    def __init__(self) -> None:
        self._waiting: dict[Hashable, Work] = {}  # in order of arrival
        self._failures: dict[Hashable, int] = {}
        self._wake = asyncio.Event()

    def soon(self, key: Hashable, work: Work) -> None:
        """Queue the work unless its key is already queued."""
        if key not in self._waiting:
            self._waiting[key] = work
            self._wake.set()

    def drain(self, seconds: float | None = None) -> bool:
        """Run queued work until none is left. Returns False if ``seconds`` elapse first."""
        pace = None if seconds is None else Pace(seconds)
        while self._waiting:
            key = next(iter(self._waiting))
            work = self._waiting.pop(key)
            try:
                work()
                self._failures.pop(key, None)
            except JournalWriteError:
                self._later(_FULL_SECONDS, key, work)  # disk full; the journal has logged it
            except Exception:
                self._failed(key, work)
            if pace is not None and pace.due():
                return not self._waiting
        return True

    def _failed(self, key: Hashable, work: Work) -> None:
        count = self._failures[key] = self._failures.get(key, 0) + 1
        if count > _RETRIES:
            _log.exception("Failed to reconcile %s %d times, giving up until its object changes", key, count)
            del self._failures[key]
            return
        _log.warning("Failed to reconcile %s, retrying", key, exc_info=count == 1)
        self._later(0.05 * 2**count, key, work)

    def _later(self, seconds: float, key: Hashable, work: Work) -> None:
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            return
        loop.call_later(seconds, self.soon, key, work)

    async def run(self) -> None:
        """Drain the queue until cancelled."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            while not self.drain(SLICE_SECONDS):
                await asyncio.sleep(0)

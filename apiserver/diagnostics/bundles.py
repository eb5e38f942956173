"""Manage a process's support bundle. A new request cancels any running collection.

The archive is kept for an hour, or until it is deleted or replaced, or the process exits.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from apis.meta.convert import time_text
from apiserver.diagnostics.archive import Abandoned, Archive, Members, process_members, write
from apiserver.resources import Object
from runtime import log
from runtime.durations import duration

logger = log.get(__name__)

KEPT_SECONDS = 3600.0

Contents = Callable[[float], Awaitable[Members]]
"""Returns the bundle's members, given the oldest log time (Unix time). It snapshots state that must be
consistent, and leaves slow work to the member writers."""


@dataclass(eq=False, slots=True)
class _Collection:
    """The state of one bundle request."""

    since: str
    oldest: float
    abandoned: threading.Event = field(default_factory=threading.Event)
    archive: Archive | None = None
    collected: float = 0.0  # Unix time


class SupportBundles:
    """Holds the process's single bundle. ``name`` is the object's name: controller or agent."""

    def __init__(self, name: str, contents: Contents) -> None:
        self.name = name
        self._contents = contents
        self._current: _Collection | None = None
        self._writing = asyncio.Lock()  # a cancelled collection ends before the next starts
        self._tasks: set[asyncio.Task[None]] = set()

    def state(self) -> Object:
        """The SupportBundle, without kind and apiVersion."""
        metadata, current = {"name": self.name}, self._current
        if current is None:
            return {"metadata": metadata, "status": "None"}
        since = {"since": current.since} if current.since else {}
        if current.archive is None:
            return {"metadata": metadata, "status": "Collecting", **since}
        metadata["creationTimestamp"] = time_text(int(current.collected))
        metadata["deletionTimestamp"] = time_text(int(current.collected + KEPT_SECONDS))
        return {
            "metadata": metadata,
            "status": "Collected",
            **since,
            "sum": current.archive.sum,
            "size": current.archive.size,
        }

    @property
    def archive(self) -> Archive | None:
        """The collected archive, if any. Its file is closed when the bundle expires or is deleted."""
        return self._current.archive if self._current is not None else None

    def collect(self, since: str = "") -> None:
        """Start a collection. ``since`` is the maximum age of log files; raises ValueError if invalid."""
        oldest = time.time() - duration(since) if since else 0.0
        self.clear()
        self._current = _Collection(since, oldest)
        task = asyncio.create_task(self._collect(self._current), name="support-bundle")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def clear(self) -> None:
        """Cancel any running collection and delete the archive."""
        current, self._current = self._current, None
        if current is not None:
            current.abandoned.set()
            if current.archive is not None:
                current.archive.file.close()

    async def close(self) -> None:
        self.clear()
        await asyncio.gather(*self._tasks)

    async def make(self, oldest: float, abandoned: threading.Event) -> Archive:
        """Build a separate bundle, one at a time. The caller must close its file.

        Includes logs modified since ``oldest`` (Unix time). Raises Abandoned soon after ``abandoned`` is set.
        """
        async with self._writing:
            if abandoned.is_set():
                raise Abandoned  # cancelled while waiting for the lock
            members = {**await self._contents(oldest), **await process_members()}
            return await asyncio.to_thread(write, members, abandoned)

    async def _collect(self, collection: _Collection) -> None:
        archive = None
        try:
            archive = await self.make(collection.oldest, collection.abandoned)
        except Abandoned:
            return
        except Exception as error:  # the status must never stay at Collecting
            logger.error("The support bundle could not be collected: %s", error, exc_info=error)
        if self._current is not collection:
            if archive is not None:
                archive.file.close()
        elif archive is None:
            self._current = None
        else:
            collection.archive, collection.collected = archive, time.time()
            asyncio.get_running_loop().call_later(KEPT_SECONDS, self._expire, collection)

    def _expire(self, collection: _Collection) -> None:
        if self._current is collection:
            self.clear()

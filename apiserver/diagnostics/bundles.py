"""The support bundle of a process: asking for one begins a collection and ends one that runs.

The archive is there for an hour, or until it is deleted or collected anew. Nothing survives the process.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from apis.meta.convert import time_text
from apiserver.diagnostics.archive import Abandoned, Archive, Members, of_this_process, write
from apiserver.resources import Object
from runtime import log
from runtime.durations import duration

logger = log.get(__name__)

KEPT_SECONDS = 3600.0

Contents = Callable[[float], Awaitable[Members]]
"""What the process has to say, given since when (Unix time) log files matter. What must be of one moment is
taken at the call; what costs time is left to the members."""


@dataclass(eq=False, slots=True)
class _Collection:
    """One bundle, from the request to its end."""

    since: str
    oldest: float
    abandoned: threading.Event = field(default_factory=threading.Event)
    archive: Archive | None = None
    collected: float = 0.0  # Unix time


class SupportBundles:
    """The one bundle there is. ``name`` is that of the object: controller or agent."""

    def __init__(self, name: str, contents: Contents) -> None:
        self.name = name
        self._contents = contents
        self._current: _Collection | None = None
        self._writing = asyncio.Lock()  # what is abandoned ends before the next one begins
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
        """The collected archive. Its file is closed when it is over."""
        return self._current.archive if self._current is not None else None

    def collect(self, since: str = "") -> None:
        """Begins a collection. ``since``: how old log files may be. Raises ValueError for no duration."""
        oldest = time.time() - duration(since) if since else 0.0
        self.clear()
        self._current = _Collection(since, oldest)
        task = asyncio.create_task(self._collect(self._current), name="support-bundle")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def clear(self) -> None:
        """Ends a collection that runs, and throws the archive away."""
        current, self._current = self._current, None
        if current is not None:
            current.abandoned.set()
            if current.archive is not None:
                current.archive.file.close()

    async def close(self) -> None:
        self.clear()
        await asyncio.gather(*self._tasks)

    async def make(self, oldest: float, abandoned: threading.Event) -> Archive:
        """A bundle for the caller alone, who closes its file. One is made at a time. ``oldest``: since when
        log files matter (Unix time). Raises Abandoned soon after the event, and whatever else goes wrong."""
        async with self._writing:
            if abandoned.is_set():
                raise Abandoned  # while it waited: many may be asked for in a row
            members = {**await self._contents(oldest), **await of_this_process()}
            return await asyncio.to_thread(write, members, abandoned)

    async def _collect(self, collection: _Collection) -> None:
        archive = None
        try:
            archive = await self.make(collection.oldest, collection.abandoned)
        except Abandoned:
            return
        except Exception as error:  # whatever it is: the state must not stay at Collecting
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

"""The queue of one watch's pending events, between the stores and its stream.

A watcher holds history entries, which are encoded once for all watches when first sent. The queue is limited
by event count and by the bytes of entries already evicted from the history. Exceeding a limit ends the watch,
because skipping an event would corrupt the client's cache.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

import msgspec

from apiserver.storage.selection import Selection
from apiserver.watch.history import Entry
from runtime.pace import WatchScheduler

ADDED, MODIFIED, DELETED, BOOKMARK, MARKER = "ADDED", "MODIFIED", "DELETED", "BOOKMARK", "MARKER"


class Marker(msgspec.Struct, frozen=True):
    """Signals that all changes caused by this Pod have been sent."""

    namespace: str
    name: str
    uid: str


Due = tuple[str, Entry | int | Marker | bytes]
"""An event type with its entry, the version of a BOOKMARK, a marker, or an encoded frame."""


class Interest:
    """A watch's filter, which maps changes to event types. Identical watches have equal filters."""

    __slots__ = ("_all", "_node", "bookmarks", "checkpoints", "markers", "selection")

    def __init__(
        self, selection: Selection, bookmarks: bool, markers: bool, checkpoints: bool = False
    ) -> None:
        self.checkpoints = checkpoints
        self.selection = selection
        self.bookmarks = bookmarks
        self.markers = markers
        # Fast path: most watches select only a node.
        node = selection.node
        is_plain = selection in (Selection(node=node), Selection(namespace="", node=node))
        self._node = node if is_plain else ""
        self._all = is_plain and not node

    def event(self, entry: Entry) -> str:
        """Return the change's event type for this watch: ADDED, MODIFIED, DELETED or ""."""
        old, new, node = entry.old, entry.new, self._node
        if self._all:
            before, after = old is not None, new is not None
        elif node:
            before = old is not None and (span := old.span) is not None and node in span
            after = new is not None and (span := new.span) is not None and node in span
        else:
            wants = self.selection.wants
            before = old is not None and wants(old)
            after = new is not None and wants(new)
        if after:
            return MODIFIED if before else ADDED
        return DELETED if before else ""

    def __eq__(self, other: object) -> bool:
        return (
            isinstance(other, Interest)
            and self.selection == other.selection
            and self.bookmarks == other.bookmarks
            and self.markers == other.markers
            and self.checkpoints == other.checkpoints
        )

    def __hash__(self) -> int:
        return hash((self.selection, self.bookmarks, self.markers))


class Watcher:
    """One watch's event queue: registered with Stores.watch and drained by one stream."""

    __slots__ = (
        "_kept",
        "_limit",
        "_limit_bytes",
        "_on_close",
        "_pending",
        "_wake",
        "_weighed",
        "_woken",
        "closed",
        "interest",
        "names",
        "next_event",
        "turns",
    )

    def __init__(
        self,
        selection: Selection,
        *,
        limit: int = 65536,
        limit_bytes: int = 32 * 1024 * 1024,
        bookmarks: bool = False,
        markers: bool = False,
        on_close: Callable[[], None] | None = None,
        checkpoints: bool = False,
    ) -> None:
        self.interest = Interest(selection, bookmarks, markers, checkpoints)
        self.names: tuple[str, ...] = ()  # of the stores that it is registered with
        self.closed = ""  # the reason, once closed
        self.next_event = -1  # position in its WatcherGroup; negative outside one
        self._pending: deque[Due] = deque()
        self._limit = limit
        self._limit_bytes = limit_bytes
        self._weighed = 0  # leading events whose size is counted in _kept
        self._kept = 0
        self._wake = asyncio.Event()
        self._woken = False  # whether the event is set, or about to be
        self.turns: WatchScheduler | None = None  # set by Stores.watch
        self._on_close = on_close  # ends a stream that hangs in a write

    @property
    def selection(self) -> Selection:
        return self.interest.selection

    @property
    def is_behind(self) -> bool:
        """Whether any event is pending."""
        return bool(self._pending)

    def offer(self, entry: Entry) -> None:
        """Queue an event if the change matches this watch."""
        event = self.interest.event(entry)
        if event:
            self.queue((event, entry))

    def offer_bookmark(self, version: int) -> None:
        if self._pending and self._pending[-1][0] == BOOKMARK:
            self._pending.pop()
            self._weighed = min(self._weighed, len(self._pending))
        self.queue((BOOKMARK, version))

    def offer_marker(self, marker: Marker) -> None:
        self.queue((MARKER, marker))

    def queue(self, due: Due) -> None:
        """Queue an event, or close the watch if that exceeds a limit."""
        if self.closed:
            return
        if len(self._pending) >= self._limit:
            self.close(f"the client is more than {self._limit} events behind")
            return
        self._pending.append(due)
        first = self._pending[0][1]
        if isinstance(first, Entry) and first.evicted and not self._bears():
            return
        if not self._woken:
            self._woken = True
            if self.turns is not None:
                self.turns.wake(self._wake.set)
            else:
                self._wake.set()

    def _bears(self) -> bool:
        """Check the memory held by queued events that have left the shared history.

        If it exceeds the limit, close the watch and return False.
        """
        pending = self._pending
        while self._weighed < len(pending):
            what = pending[self._weighed][1]
            if isinstance(what, Entry):
                if not what.evicted:
                    break
                self._kept += what.size
            self._weighed += 1
        if self._kept <= self._limit_bytes:
            return True
        self.close(f"the client is behind by more than {self._limit_bytes} bytes that only it still needs")
        return False

    def close(self, reason: str) -> None:
        """Ends the watch: what is queued is dropped, the client starts over."""
        if not self.closed:
            self.closed = reason
            self._pending.clear()
            self._wake.set()
            if self._on_close is not None:
                self._on_close()

    async def wait(self) -> None:
        """Wait until an event is pending or the watch is closed."""
        await self._wake.wait()

    def take(self) -> Due | None:
        """The next event, or None when there is none at the moment."""
        if self._pending:
            due = self._pending.popleft()
            if self._weighed:
                self._weighed -= 1
                if isinstance(due[1], Entry):
                    self._kept -= due[1].size
            return due
        if not self.closed:
            self._woken = False
            self._wake.clear()
        return None

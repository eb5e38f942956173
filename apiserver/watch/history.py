"""A bounded ring of recent changes, from which watches resume.

An entry is one change of one key. The oldest is evicted when the number of entries or the size of cached
frames exceeds its limit, or when it is old; watchers that have yet to send it keep it alive.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Hashable, Iterator

from apis.record import Delta, Media, Record

FRAME_OVERHEAD = 200
"""Memory overhead of a cached frame, in bytes. A change may have one for each of 1,000 nodes."""
MAX_AGE = 300.0  # seconds, as kube-apiserver's compaction interval
MIN_ENTRIES = 1024  # are kept at any age


class Entry:
    """A change with its resource version, and a cache of its encoded watch events that all watchers share."""

    __slots__ = (
        "_history",
        "_size",
        "added",
        "delta",
        "evicted",
        "frames",
        "key",
        "new",
        "old",
        "old_version",
        "resource",
        "takes_steps",
        "version",
    )

    def __init__(
        self,
        history: History,
        version: int,
        resource: str,
        key: tuple[str, str],
        old: Record | None,
        old_version: int,
        new: Record | None,
        delta: Delta | None,
    ) -> None:
        self.version = version
        self.resource = resource
        self.key = key
        self.old = old
        self.old_version = old_version
        self.new = new
        self.delta = delta
        encode = getattr(delta, "encode_in_steps", None)
        self.takes_steps = encode is not None and encode(Media.PROTOBUF, None, "") is not None
        self.frames: dict[Hashable, bytes] = {}
        self.added = 0.0  # when it entered the history
        self.evicted = False  # whether only watchers keep it
        self._history = history
        self._size = 0

    @property
    def size(self) -> int:
        """The approximate bytes that this entry keeps alive, computed on first use."""
        if not self._size:
            self._size = FRAME_OVERHEAD + sum([len(frame) + FRAME_OVERHEAD for frame in self.frames.values()])
            self._size += getattr(self.delta, "size", 0)
            for record in (self.old, self.new):
                if record is not None:
                    known: int | None = getattr(record, "size", None)
                    self._size += len(record.encode(Media.JSON, None, "")) if known is None else known
        return self._size

    def keep(self, key: Hashable, frame: bytes) -> bytes:
        """Cache an encoded watch event. It counts toward the history's size limit until this entry is
        evicted.
        """
        if key not in self.frames:
            self.frames[key] = frame
            if not self.evicted:
                self._history.grew(len(frame) + FRAME_OVERHEAD)
        return frame


class History:
    """The ring of changes. ``floor`` is the oldest version from which a watch can resume."""

    def __init__(
        self, start: int, max_entries: int, max_bytes: int, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._clock = clock
        self.floor = start
        self._entries: deque[Entry] = deque()
        self._max_entries = max_entries
        self._max_bytes = max_bytes
        self._bytes = 0

    def append(self, entry: Entry) -> None:
        entries = self._entries
        entry.added = self._clock()
        entries.append(entry)
        if len(entries) > self._max_entries:
            self._evict()
        while len(entries) > MIN_ENTRIES and entry.added - entries[0].added > MAX_AGE:
            self._evict()

    def grew(self, size: int) -> None:
        self._bytes += size
        while self._bytes > self._max_bytes and len(self._entries) > 1:
            self._evict()

    def _evict(self) -> None:
        entry = self._entries.popleft()
        self.floor = entry.version
        entry.evicted = True
        self._bytes -= sum([len(frame) + FRAME_OVERHEAD for frame in entry.frames.values()])

    def since(self, version: int) -> list[Entry]:
        """The entries later than ``version``, oldest first."""
        newer: list[Entry] = []
        for entry in reversed(self._entries):
            if entry.version <= version:
                break
            newer.append(entry)
        newer.reverse()
        return newer

    def backwards(self, version: int) -> Iterator[Entry]:
        """The entries later than ``version``, newest first: undoing them gives the state at that version."""
        for entry in reversed(self._entries):
            if entry.version <= version:
                return
            yield entry

    def __len__(self) -> int:
        return len(self._entries)

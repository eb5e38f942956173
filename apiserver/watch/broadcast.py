"""Broadcast events to up-to-date watches that have the same selector and encoding.

A change is matched and encoded once per group; only encrypting and sending remain per watch. A stream is a
member while it is idle. It leaves, with its pending events, when they need more than one short write.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator
from typing import Protocol
from weakref import WeakValueDictionary

from apiserver.watch.events import EventEncoder, encode_event, incremental_encoding
from apiserver.watch.history import Entry
from apiserver.watch.watcher import BOOKMARK, MARKER, Due, Marker, Watcher
from runtime.pace import WatchScheduler

TEXT_BYTES = 16 * 1024
"""The largest broadcast: one TLS record. Each stream sends larger batches itself."""

_HELD_EVENTS = 16  # an agent starts to receive a larger batch before its checkpoint
_LOOK_AFTER = 16  # members between time checks

Send = Callable[[bytes], bool]
"""Sends a chunk without waiting, or returns False and sends nothing."""


def chunk(data: bytes) -> bytes:
    """Encode data as an HTTP chunk (RFC 9112, section 7.1)."""
    return b"%x\r\n%b\r\n" % (len(data), data)


class Registry(Protocol):
    """Subscribes watchers and groups to changes."""

    def defer(self, call: Callable[[], None]) -> bool:
        """Schedule a call for the end of the current batch. Return False if there is no batch."""

    def register(self, follower: Watcher | WatcherGroup) -> None: ...

    def unregister(self, follower: Watcher | WatcherGroup) -> None: ...


class WatcherGroup:
    """Subscribes to the stores on behalf of its member watchers, while it has any.

    Events are numbered from 0. A member's ``next_event`` is the number of its first unsent event.
    """

    __slots__ = (
        "__weakref__",
        "_due",
        "_encoder",
        "_first",
        "_left",
        "_now",
        "_registry",
        "_text",
        "_turns",
        "_woken",
        "interest",
        "members",
        "names",
    )

    def __init__(
        self, watcher: Watcher, encoder: EventEncoder, registry: Registry, turns: WatchScheduler
    ) -> None:
        """Create an empty group for watchers identical to ``watcher``."""
        self.members: dict[Watcher, Send] = {}
        self.names = watcher.names
        self.interest = watcher.interest
        self._encoder = encoder
        self._registry = registry
        self._turns = turns
        self._due: list[Due] = []  # events not yet sent to all members
        self._first = 0  # number of the first of them
        self._now = 0  # how many of them are being sent
        self._text: bytes | None = b""  # their encoding; None: each stream sends them itself
        self._left: Iterator[tuple[Watcher, Send]] = iter(())  # members not yet visited
        self._woken = False

    # --- called by the stores ---

    def offer(self, entry: Entry) -> None:
        event = self.interest.event(entry)
        if not event:
            return
        self._due.append((event, entry))
        # A few events wait for the checkpoint that ends their batch, and share its write.
        can_wait = self.interest.checkpoints and len(self._due) <= _HELD_EVENTS
        if not (can_wait and self._registry.defer(self._wake)):
            self._wake()

    def offer_bookmark(self, version: int) -> None:
        self.queue((BOOKMARK, version))

    def offer_marker(self, marker: Marker) -> None:
        self.queue((MARKER, marker))

    def queue(self, due: Due) -> None:
        self._due.append(due)
        self._wake()

    def _wake(self) -> None:
        if self._due and not self._woken:
            self._woken = True
            self._turns.wake(self._turn)

    # --- called by streams ---

    def join(self, watcher: Watcher, send: Send) -> None:
        """Add a watcher that has no pending events."""
        if not self.members:
            self._registry.register(self)
        self._registry.unregister(watcher)
        self.members[watcher] = send
        watcher.next_event = self._first + len(self._due)

    def leave(self, watcher: Watcher) -> None:
        """Remove a watcher, subscribe it directly again, and queue its unsent events."""
        if self.members.pop(watcher, None) is None:
            return
        self._registry.register(watcher)
        if not self.members:
            self._registry.unregister(self)
        for due in self._due[watcher.next_event - self._first :]:
            watcher.queue(due)
        watcher.next_event = -1

    # --- sending ---

    def _turn(self) -> None:
        """Send pending events to the group's watchers until the scheduler's time slice ends."""
        if not self._now:
            self._begin()
        before, after, text = self._first, self._first + self._now, self._text
        look = _LOOK_AFTER
        for watcher, send in self._left:
            if watcher.next_event == before and text is not None and (not text or send(text)):
                watcher.next_event = after
            elif watcher.next_event < after:  # it joined mid-batch, or cannot accept the data now
                self.leave(watcher)
                look = 1  # leaving may copy thousands of events
            look -= 1
            if not look:
                if self._turns.due():
                    self._turns.wake(self._turn)
                    return
                look = _LOOK_AFTER
        del self._due[: self._now]
        self._first, self._now = after, 0
        self._woken = bool(self._due)
        if self._woken:
            self._turns.wake(self._turn)

    def _begin(self) -> None:
        """Start a broadcast by encoding all pending events as one chunk."""
        self._now = len(self._due)
        self._left = iter(list(self.members.items()))
        text = self._joined() if self.members else b""
        self._text = chunk(text) if text else text

    def _joined(self) -> bytes | None:
        """Encode the pending events, or return None if each stream must send them itself."""
        encoder = self._encoder
        frames: list[bytes] = []
        size = 0
        for due in self._due:
            if incremental_encoding(encoder, due) is not None:
                return None
            try:
                frame = encode_event(encoder, due)
            except Exception:
                return None  # each stream ends with the error that it then gets
            frames.append(frame)
            size += len(frame)
            if size > TEXT_BYTES:
                return None
        return frames[0] if len(frames) == 1 else b"".join(frames)


class WatcherGroups:
    """The watcher groups of a process. Each lives as long as a stream references it."""

    def __init__(self, registry: Registry, turns: WatchScheduler) -> None:
        self._registry = registry
        self._turns = turns
        self._known: WeakValueDictionary[Hashable, WatcherGroup] = WeakValueDictionary()

    def of(self, watcher: Watcher, encoder: EventEncoder) -> WatcherGroup | None:
        """Return the group that this stream may join, or None if its encoder is stateful."""
        alike = encoder.alike
        if alike is None:
            return None
        key = (watcher.interest, alike)
        audience = self._known.get(key)
        if audience is None:
            audience = self._known[key] = WatcherGroup(watcher, encoder, self._registry, self._turns)
        return audience

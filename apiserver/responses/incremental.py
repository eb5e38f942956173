"""Encode large objects in steps, and share the result among concurrent requests.

A group of 100,000 members takes 0.25 s as JSON, and the patch that empties it takes tens of milliseconds in
any encoding. The first request encodes while the others wait; if it is cancelled, the next starts over.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator, Hashable
from weakref import WeakValueDictionary

import msgspec

from apis.record import Media, Record
from runtime.pace import WatchScheduler

Steps = Generator[None, None, bytes]


class Long(msgspec.Struct, frozen=True):
    """A job that encodes a large object incrementally.

    Requests with the same ``key`` share it; ``kept`` returns a cached result.
    """

    key: Hashable
    kept: Callable[[], bytes | None]
    make: Callable[[], Steps]


class EncodingRunner:
    """Runs incremental encodings, one at a time per key."""

    def __init__(self, turns: WatchScheduler) -> None:
        self._turns = turns
        self._locks: WeakValueDictionary[Hashable, asyncio.Lock] = WeakValueDictionary()

    async def text(self, long: Long, initial: bool) -> bytes:
        """Return the encoded bytes. ``initial`` marks initial state, which has lower priority than
        changes.
        """
        lock = self._locks.get(long.key)
        if lock is None:
            lock = self._locks[long.key] = asyncio.Lock()
        async with lock:
            found = long.kept()
            return found if found is not None else await self._make(long.make(), initial)

    async def _make(self, steps: Steps, initial: bool) -> bytes:
        while True:
            try:
                next(steps)
            except StopIteration as end:
                made: bytes = end.value
                return made
            if self._turns.due(initial):
                await self._turns.yield_to_loop(initial)


def steps_of(record: Record, media: Media, view: str | None, version: int) -> Steps | None:
    """Return an incremental encoding of the record, or None if it is small."""
    encode = getattr(record, "encode_in_steps", None)
    made: Steps | None = encode(media, view, str(version)) if encode is not None else None
    return made

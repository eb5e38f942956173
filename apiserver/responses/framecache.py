"""A bounded, short-lived cache of encoded watch frames.

A thousand nodes that connect at once mostly need the same policies and address groups.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Hashable


class SharedFrames:
    """Caches up to ``limit`` bytes of frames while initial states are being sent.

    Streams send their initial states in sequence (`WatchScheduler`), so the cache is cleared only after none
    has started for ``LINGER`` seconds.
    """

    OVERHEAD = 200  # bytes that an entry takes besides its frame
    LINGER = 1.0

    def __init__(self, limit: int = 16 * 1024 * 1024) -> None:
        self._frames: dict[Hashable, bytes] = {}
        # Keys, oldest first. Finding a dict's first key gets slower with each deleted one.
        self._order: deque[Hashable] = deque()
        self._size = 0
        self._limit = limit
        self._senders = 0
        self._begun = False  # whether a stream has started since the timer was set
        self._timer: asyncio.TimerHandle | None = None

    def __enter__(self) -> SharedFrames:
        self._senders += 1
        self._begun = True
        return self

    def __exit__(self, *_: object) -> None:
        self._senders -= 1
        if not self._senders and self._timer is None and self._frames:
            self._wait()

    def _wait(self) -> None:
        self._begun = False
        self._timer = asyncio.get_running_loop().call_later(self.LINGER, self._look)

    def _look(self) -> None:
        self._timer = None
        if self._senders:
            return  # the last of them sets the timer again
        if self._begun:
            self._wait()
            return
        frames, self._frames, self._size = self._frames, {}, 0
        self._order.clear()
        _forget(frames)

    def __len__(self) -> int:
        return len(self._frames)

    def get(self, key: Hashable) -> bytes | None:
        return self._frames.get(key)

    def keep(self, key: Hashable, frame: bytes) -> bytes:
        if (self._senders or self._timer is not None) and key not in self._frames:
            self._size += len(frame) + self.OVERHEAD
            self._frames[key] = frame
            self._order.append(key)
            while self._size > self._limit:
                self._size -= len(self._frames.pop(self._order.popleft())) + self.OVERHEAD
        return frame


_FORGOTTEN_AT_ONCE = 2048


def _forget(frames: dict[Hashable, bytes]) -> None:
    """Free the frames in batches: 100,000 at once take tens of milliseconds."""
    for _ in range(min(len(frames), _FORGOTTEN_AT_ONCE)):
        frames.popitem()
    if frames:
        asyncio.get_running_loop().call_soon(_forget, frames)

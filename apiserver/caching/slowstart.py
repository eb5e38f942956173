"""A bound on concurrent questions that begins low.

Each question at a time needs a connection of its own, whose handshake costs more than several questions. A
quick server answers a burst over a few of them; where questions keep waiting, more are let through.
"""

from __future__ import annotations

import asyncio


class SlowStart:
    """A semaphore of ``first`` slots that gains one for each ``period`` (seconds) in which somebody waits, up
    to ``most``. Unused, it begins anew."""

    def __init__(self, most: int, first: int = 4, period: float = 0.05) -> None:
        self._most = most
        self._first = self._size = min(first, most)
        self._period = period
        self._slots = asyncio.Semaphore(self._size)
        self._users = 0  # with those who wait
        self._timer: asyncio.TimerHandle | None = None

    async def __aenter__(self) -> None:
        self._users += 1
        self._widen_later()
        try:
            await self._slots.acquire()
        except asyncio.CancelledError:
            self._leave()
            raise

    async def __aexit__(self, *_: object) -> None:
        self._slots.release()
        self._leave()

    def _leave(self) -> None:
        self._users -= 1
        if not self._users:
            self._size, self._slots = self._first, asyncio.Semaphore(self._first)

    @property
    def _too_narrow(self) -> bool:
        return self._size < min(self._users, self._most)

    def _widen_later(self) -> None:
        if self._timer is None and self._too_narrow:
            self._timer = asyncio.get_running_loop().call_later(self._period, self._widen)

    def _widen(self) -> None:
        self._timer = None
        if self._too_narrow:
            self._size += 1
            self._slots.release()
            self._widen_later()

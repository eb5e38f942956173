"""An event loop clock that ignores the time in which the process does not run."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

STEP = 0.002  # seconds


@pytest.fixture
async def steady_clock(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[None]:
    """Advance the loop's clock by at most STEP per iteration, so that a stall cannot expire a short timeout.

    Use it only if both peers run in the test's event loop. It does not affect ``time.monotonic``.
    """
    loop = asyncio.get_running_loop()
    real_time = loop.time
    now = last_tick = real_time()

    def steady_time() -> float:
        return now + min(real_time() - last_tick, STEP)

    def tick() -> None:
        nonlocal now, last_tick, timer
        now, last_tick = steady_time(), real_time()
        timer = loop.call_at(now + STEP / 2, tick)

    timer = loop.call_soon(tick)
    with monkeypatch.context() as patch:
        patch.setattr(loop, "time", steady_time)
        yield
    timer.cancel()

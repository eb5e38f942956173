"""Await with a timeout."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

from runtime.loopclock import loop_time

T = TypeVar("T")

CLOCK_TICK = 0.001  # seconds; the resolution of uvloop's clock


async def wait_for(awaitable: Awaitable[T], seconds: float | None) -> T:
    """Await the result, or raise TimeoutError after ``seconds``.

    Python 3.11's asyncio.wait_for loses a cancellation that coincides with the result; this does not.
    """
    async with asyncio.timeout(seconds):
        return await awaitable


async def wait_for_event(event: asyncio.Event, deadline: float | None) -> None:
    """Wait until the event is set or the loop's clock has reached ``deadline``.

    Event loops round timers, so one can fire just before its deadline. A caller that compared the clock and
    waited again would then spin: for up to a millisecond with uvloop, and forever in virtual time.
    """
    try:
        async with asyncio.timeout_at(deadline):
            await event.wait()
    except TimeoutError:
        if deadline is not None and loop_time() < deadline:
            await asyncio.sleep(CLOCK_TICK)

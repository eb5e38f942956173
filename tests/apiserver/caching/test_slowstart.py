"""How many are let in at once."""

from __future__ import annotations

import asyncio
import itertools
import time
from types import SimpleNamespace

import pytest

from apiserver.caching import slowstart
from apiserver.caching.slowstart import SlowStart


async def sizes(slots: SlowStart, callers: int, periods: int) -> list[int]:
    """Return the number of occupied slots in each tenth of a second, while no caller finishes."""
    inside, seen = [], []

    async def call() -> None:
        async with slots.turn(300):
            inside.append(None)
            await asyncio.Future()

    tasks = [asyncio.create_task(call()) for _ in range(callers)]
    await asyncio.sleep(0.05)
    for _ in range(periods):
        seen.append(len(inside))
        await asyncio.sleep(0.1)
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)
    return seen


@pytest.mark.parametrize(
    "busy, askers, expected",
    [
        (False, 100, [4, 8, 16, 20]),
        (False, 11, [4, 8, 11]),
        (True, 100, list(range(4, 21))),
        (False, 2, [2]),
    ],
)
@pytest.mark.usefixtures("virtual_time")
async def test_slots_double_each_period_or_grow_by_one_when_busy(monkeypatch, busy, askers, expected) -> None:
    worked = itertools.count(step=1000 * busy)
    monkeypatch.setattr(
        slowstart, "time", SimpleNamespace(monotonic=time.monotonic, thread_time=worked.__next__)
    )
    slots = SlowStart(20)
    for _ in range(2):
        assert await sizes(slots, askers, len(expected) + 5) == expected + expected[-1:] * 5


async def test_who_has_waited_long_gets_the_whole_time(monkeypatch) -> None:
    loop, slots = asyncio.get_running_loop(), SlowStart(1)
    limits, timeout = [], asyncio.timeout
    monkeypatch.setattr(asyncio, "timeout", lambda seconds: limits.append(timeout(seconds)) or limits[-1])

    async def second() -> float:
        async with slots.turn(300):
            return limits[1].when()

    async with slots.turn(300):
        waiting = asyncio.create_task(second())
        await asyncio.sleep(0.01)
        freed = loop.time()
    assert await waiting >= freed + 300


async def test_neither_waiting_nor_asking_lasts_for_ever() -> None:
    slots = SlowStart(1)
    async with slots.turn(300):
        with pytest.raises(TimeoutError):
            async with slots.turn(0.01):
                pytest.fail("there is room for one")
    with pytest.raises(TimeoutError):
        async with slots.turn(0.01):
            await asyncio.Future()

"""A burst begins with few slots, and gets more while it waits."""

from __future__ import annotations

import asyncio

from apiserver.caching.slowstart import SlowStart


async def test_slots_grow_to_the_bound_and_begin_anew() -> None:
    slots = SlowStart(most=5, first=2, period=0)
    inside: list[int] = []

    async def ask(number: int) -> None:
        async with slots:
            inside.append(number)
            await asyncio.Event().wait()

    for _ in range(2):
        inside.clear()
        tasks = [asyncio.create_task(ask(number)) for number in range(9)]
        await asyncio.sleep(0)
        assert inside == [0, 1]
        for _ in range(50):
            await asyncio.sleep(0)
        assert inside == [0, 1, 2, 3, 4]
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)

"""One question for all who ask the same, for as long as one of them is there."""

from __future__ import annotations

import asyncio

import pytest

from apiserver.caching.singleflight import SingleFlight
from tests.support.virtualtime import takes
from tests.support.waiting import eventually


class Oracle:
    def __init__(self) -> None:
        self.asked = 0
        self.left = 0
        self.speak = asyncio.Event()

    async def ask(self) -> int:
        self.asked += 1
        try:
            await self.speak.wait()
        except asyncio.CancelledError:
            self.left += 1
            raise
        return self.asked


async def until_asked(oracle: Oracle, times: int = 1) -> None:
    await eventually(lambda: oracle.asked >= times, interval=0)


async def test_a_question_ends_with_the_last_who_waits_for_it() -> None:
    asking: SingleFlight[str, int] = SingleFlight()
    oracle = Oracle()
    first, second = (asyncio.create_task(asking.answer("a", oracle.ask)) for _ in range(2))
    await until_asked(oracle)
    first.cancel()
    await asyncio.wait([first])
    assert (oracle.asked, oracle.left) == (1, 0)
    second.cancel()
    third = asyncio.create_task(asking.answer("a", oracle.ask))  # asks anew, whatever the others did
    await until_asked(oracle, 2)
    assert (second.cancelled(), oracle.left) == (True, 1)
    oracle.speak.set()
    assert await third == 2


@pytest.mark.usefixtures("virtual_time")
async def test_call_continues_after_its_caller_times_out() -> None:
    asking: SingleFlight[str, int] = SingleFlight()
    oracle = Oracle()
    with takes(1), pytest.raises(TimeoutError):
        await asking.answer("a", oracle.ask, patience=1)
    oracle.speak.set()
    assert await asking.answer("a", oracle.ask) == 1
    assert oracle.left == 0

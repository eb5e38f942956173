"""Waiting with a limit."""

import asyncio

import pytest
import uvloop

from runtime.loopclock import loop_time
from runtime.timeouts import wait_for, wait_for_event
from tests.support.virtualtime import takes


@pytest.mark.parametrize("turns", [0, 1])
async def test_a_cancellation_that_comes_with_the_result_counts(turns):
    result = asyncio.get_running_loop().create_future()

    async def go_on():
        await wait_for(result, 300)
        await asyncio.sleep(0.01)

    task = asyncio.create_task(go_on())
    await asyncio.sleep(0)
    result.set_result(None)
    for _ in range(turns):
        await asyncio.sleep(0)
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled()


async def test_the_result_or_the_end_of_the_time():
    assert await wait_for(asyncio.sleep(0, "here"), None) == "here"
    with pytest.raises(TimeoutError):
        await wait_for(asyncio.Event().wait(), -1)


@pytest.mark.parametrize("deadline", [2, 2 + 0.5e-9])  # asyncio fires a timer up to a nanosecond early
async def test_a_wait_for_an_event_does_not_end_before_the_deadline(virtual_time, deadline):
    await wait_for_event(asyncio.Event(), deadline)
    assert deadline <= loop_time() <= deadline + 0.001


def test_a_wait_for_an_event_does_not_end_early_with_uvloop():
    async def wait():
        for _ in range(20):
            deadline = loop_time() + 0.0004  # uvloop rounds this to no delay
            await wait_for_event(asyncio.Event(), deadline)
            assert loop_time() >= deadline

    uvloop.run(wait())


@pytest.mark.parametrize("deadline", [2, None])
async def test_setting_the_event_ends_the_wait(virtual_time, deadline):
    event = asyncio.Event()
    asyncio.get_running_loop().call_later(1, event.set)
    with takes(1):
        await wait_for_event(event, deadline)

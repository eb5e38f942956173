"""Waiting with a limit."""

import asyncio

import pytest

from runtime.timeouts import wait_for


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

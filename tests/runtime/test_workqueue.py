"""Keys that are due: each in its turn, one at a time, and again after a failure."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest

from runtime.backoff import Backoff
from runtime.workqueue import WorkQueue


class Refused(Exception):
    pass


@asynccontextmanager
async def running(
    settle: Callable[[str], Awaitable[None]], workers: int = 1, delay: float = 0.001
) -> AsyncIterator[tuple[WorkQueue[str], list[str]]]:
    complaints: list[str] = []
    queue = WorkQueue(
        settle,
        expected=(Refused,),
        complain=lambda key, error: complaints.append(f"{key}: {error}"),
        workers=workers,
        patience=lambda: Backoff(initial=delay, maximum=delay),
    )
    task = asyncio.create_task(queue.run())
    try:
        yield queue, complaints
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_a_key_is_settled_once_however_often_it_is_added_before() -> None:
    settled, done = [], asyncio.Event()

    async def settle(key: str) -> None:
        settled.append(key)
        if key == "end":
            done.set()

    async with running(settle) as (queue, _):
        for key in ("b", "a", "b", "end"):
            queue.add(key)
        await asyncio.wait_for(done.wait(), 60)
    assert settled == ["b", "a", "end"]


async def test_what_changes_while_it_is_settled_is_settled_again_and_never_twice_at_a_time() -> None:
    begun, go_on, busy = asyncio.Queue[str](), asyncio.Semaphore(0), 0

    async def settle(key: str) -> None:
        nonlocal busy
        busy += 1
        assert busy == 1
        begun.put_nowait(key)
        await go_on.acquire()
        busy -= 1

    async with running(settle, workers=3) as (queue, _):
        queue.add("a")
        await asyncio.wait_for(begun.get(), 60)
        queue.add("a")
        queue.add("a")
        go_on.release()
        await asyncio.wait_for(begun.get(), 60)
        assert begun.empty()
        go_on.release()


async def test_after_a_failure_it_is_tried_again_and_the_others_do_not_wait() -> None:
    attempts: list[str] = []
    done = asyncio.Event()

    async def settle(key: str) -> None:
        attempts.append(key)
        if key == "a" and attempts.count("a") < 3:
            raise Refused("not yet")
        if key == "a":
            done.set()

    async with running(settle) as (queue, complaints):
        queue.add("a")
        queue.add("b")
        await asyncio.wait_for(done.wait(), 60)
    assert attempts[:2] == ["a", "b"]
    assert complaints == ["a: not yet", "a: not yet"]


async def test_a_change_ends_the_waiting() -> None:
    attempts, tried = 0, asyncio.Event()

    async def settle(key: str) -> None:
        nonlocal attempts
        attempts += 1
        tried.set()
        raise Refused("never")

    async with running(settle, delay=3600) as (queue, _):
        for expected in (1, 2):
            queue.add("a")
            await asyncio.wait_for(tried.wait(), 60)
            await asyncio.sleep(0)
            assert attempts == expected
            tried.clear()


async def test_an_unexpected_error_ends_it() -> None:
    async def settle(key: str) -> None:
        raise ZeroDivisionError

    queue = WorkQueue(settle, expected=(Refused,), complain=lambda key, error: None)
    queue.add("a")
    with pytest.raises(ExceptionGroup) as raised:
        await asyncio.wait_for(queue.run(), 60)
    assert raised.group_contains(ZeroDivisionError)

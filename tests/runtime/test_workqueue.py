"""Keys that are due: each in its turn, one at a time, and again after a failure."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest

from runtime import metrics
from runtime.backoff import Backoff
from runtime.workqueue import ReconcileLoop, Retry, WorkQueue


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


@contextlib.asynccontextmanager
async def started(loop):
    task = asyncio.create_task(loop.run())
    try:
        async with asyncio.timeout(60):
            yield loop
    finally:
        task.cancel()
        await asyncio.wait([task])


async def test_an_unexpected_error_is_logged_with_its_traceback_counted_and_retried(caplog):
    divisors, results = [1, 0], asyncio.Queue()

    async def reconcile():
        results.put_nowait(1 / divisors.pop())

    async with started(ReconcileLoop("division", reconcile, backoff=Backoff(0.001))):
        assert await results.get() == 1
    assert "Failed to reconcile division" in caplog.text
    assert metrics.REGISTRY.get_sample_value("antrea_task_crashes_total", {"task": "division"}) == 1
    assert "1 / divisors.pop()" in caplog.text
    for metric, value in (("errors_total", 1), ("duration_seconds_count", 2), ("queue_length", 0)):
        assert metrics.REGISTRY.get_sample_value(f"antrea_reconcile_{metric}", {"name": "division"}) == value


async def test_a_key_is_resynced_until_it_is_discarded():
    calls = asyncio.Queue()

    async def reconcile(key):
        calls.put_nowait(key)
        queue.discard("once")

    async with started(WorkQueue(reconcile, resync=0.001)) as queue:
        queue.add("once")
        queue.add("always")
        assert [await calls.get() for _ in range(5)] == ["once", *["always"] * 4]


async def test_only_trigger_now_ends_the_back_off_and_a_repeated_error_is_logged_once(caplog):
    calls = asyncio.Queue()

    async def reconcile():
        calls.put_nowait(None)
        loop.trigger()
        raise Refused("not yet")

    loop = ReconcileLoop("refusal", reconcile, expected=(Refused,), backoff=Backoff(3600))
    async with started(loop):
        await calls.get()
        for _ in range(20):
            loop.trigger()
            await asyncio.sleep(0)
        assert calls.empty()
        loop.trigger_now()
        await calls.get()
    assert caplog.text.count("not yet") == 1


async def test_a_key_that_was_cancelled_is_reconciled_by_the_next_run():
    calls = asyncio.Queue()

    async def reconcile(key):
        calls.put_nowait(key)
        await asyncio.Event().wait()

    queue = WorkQueue(reconcile)
    queue.add("a")
    for _ in range(2):
        async with started(queue):
            assert await calls.get() == "a"


async def spin():
    for _ in range(20):
        await asyncio.sleep(0)


async def test_without_at_start_the_first_reconciliation_needs_a_trigger():
    calls = asyncio.Queue()
    async with started(ReconcileLoop("lazy", lambda: calls.put(None), at_start=False)) as loop:
        await spin()
        assert calls.empty()
        loop.trigger()
        await calls.get()


@pytest.mark.parametrize("delay", ["debounce", "cooldown"])
async def test_a_change_during_a_reconciliation_is_delayed_too(delay):
    calls = []

    async def reconcile():
        calls.append(None)
        setattr(loop, delay, 3600)
        loop.trigger_now()

    async with started(ReconcileLoop(delay, reconcile)) as loop:
        await spin()
        assert metrics.REGISTRY.get_sample_value("antrea_reconcile_queue_length", {"name": delay}) == 1
    assert len(calls) == 1


async def test_a_reconciler_can_choose_its_delay_and_report_its_own_failure(caplog):
    steps, done = ["fail", "repeat", "end"], asyncio.Event()

    async def reconcile():
        step = steps.pop(0)
        if step == "fail":
            raise Retry(after=0)
        return 0 if step == "repeat" else done.set()

    async with started(ReconcileLoop("own", reconcile, backoff=Backoff(3600), resync=3600)):
        await done.wait()
    assert not caplog.text
    assert metrics.REGISTRY.get_sample_value("antrea_reconcile_errors_total", {"name": "own"}) == 1


async def test_without_retry_an_error_ends_the_run():
    async def reconcile(text):
        raise Refused(text)

    loop = ReconcileLoop("fatal", reconcile, retry=False)
    for text in ("first", "second"):
        with pytest.raises(Refused, match=text):
            await loop.run(text)

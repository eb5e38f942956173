"""Keys that are due: each in its turn, one at a time, and again after a failure."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest

from runtime import metrics
from runtime.backoff import Backoff
from runtime.loopclock import loop_time
from runtime.workqueue import ReconcileLoop, Retry, WorkQueue, reconcile_until_success
from tests.support.virtualtime import sleep_until

pytestmark = pytest.mark.usefixtures("virtual_time")


class Refused(Exception):
    pass


@asynccontextmanager
async def running(
    settle: Callable[[str], Awaitable[None]], workers: int = 1
) -> AsyncIterator[tuple[WorkQueue[str], list[str]]]:
    complaints: list[str] = []
    queue = WorkQueue(
        settle,
        expected=(Refused,),
        complain=lambda key, error: complaints.append(f"{key}: {error}"),
        workers=workers,
    )
    task = asyncio.create_task(queue.run())
    try:
        yield queue, complaints
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def test_key_added_twice_is_reconciled_once() -> None:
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


async def test_key_added_while_busy_is_reconciled_again_afterwards() -> None:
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


@pytest.mark.parametrize(("draw", "share"), [(0, 1), (1, 0.5)], ids=["least jitter", "most jitter"])
async def test_failing_key_backs_off_up_to_a_minute_and_delays_no_other(draw, share, monkeypatch) -> None:
    monkeypatch.setattr("random.random", lambda: draw)
    attempts = {"a": [], "b": []}

    async def reconcile(key: str) -> None:
        attempts[key].append(loop_time())
        if key == "a" and len(attempts["a"]) < 10:
            raise Refused("not yet")

    async with running(reconcile) as (queue, errors):
        queue.add("a")
        queue.add("b")
        await asyncio.sleep(3600)
    delays = [later - earlier for earlier, later in itertools.pairwise(attempts["a"])]
    assert delays == [share * delay for delay in (0.5, 1, 2, 4, 8, 16, 32, 60, 60)]
    assert attempts["b"] == [0]
    assert errors == ["a: not yet"] * 9


async def test_key_added_during_back_off_is_reconciled_at_once() -> None:
    attempts, tried = 0, asyncio.Event()

    async def settle(key: str) -> None:
        nonlocal attempts
        attempts += 1
        tried.set()
        raise Refused("never")

    async with running(settle) as (queue, _):
        for expected in (1, 2):
            queue.add("a")
            await asyncio.wait_for(tried.wait(), 60)
            await asyncio.sleep(0)
            assert (attempts, loop_time()) == (expected, 0)
            tried.clear()


@contextlib.asynccontextmanager
async def started(loop):
    task = asyncio.create_task(loop.run())
    try:
        async with asyncio.timeout(600):
            yield loop
    finally:
        task.cancel()
        await asyncio.wait([task])


async def test_an_unexpected_error_is_logged_with_its_traceback_counted_and_retried(caplog):
    divisors, results = [1, 0], asyncio.Queue()

    async def reconcile():
        results.put_nowait(1 / divisors.pop())

    async with started(ReconcileLoop("division", reconcile)):
        assert await results.get() == 1
    assert 0.1 <= loop_time() <= 0.2
    assert "Failed to reconcile division" in caplog.text
    assert metrics.REGISTRY.get_sample_value("antrea_task_crashes_total", {"task": "division"}) == 1
    assert "1 / divisors.pop()" in caplog.text
    for metric, value in (("errors_total", 1), ("duration_seconds_count", 2), ("queue_length", 0)):
        assert metrics.REGISTRY.get_sample_value(f"antrea_reconcile_{metric}", {"name": "division"}) == value


async def test_key_is_resynced_each_period_until_it_is_discarded():
    calls = asyncio.Queue()

    async def reconcile(key):
        calls.put_nowait((key, loop_time()))
        queue.discard("once")

    async with started(WorkQueue(reconcile, resync=60)) as queue:
        queue.add("once")
        queue.add("always")
        assert [await calls.get() for _ in range(5)] == [("once", 0), *(("always", 60 * n) for n in range(4))]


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


async def test_without_at_start_the_first_reconciliation_needs_a_trigger():
    calls = asyncio.Queue()
    async with started(ReconcileLoop("lazy", lambda: calls.put(None), at_start=False)) as loop:
        await asyncio.sleep(60)
        assert calls.empty()
        loop.trigger()
        await calls.get()


@pytest.mark.parametrize("delay", ["debounce", "cooldown"])
async def test_trigger_during_reconciliation_waits_for_debounce_or_cooldown(delay):
    calls = []

    async def reconcile():
        calls.append(loop_time())
        setattr(loop, delay, 100)
        loop.trigger_now()

    async with started(ReconcileLoop(delay, reconcile)) as loop:
        await asyncio.sleep(60)
        assert metrics.REGISTRY.get_sample_value("antrea_reconcile_queue_length", {"name": delay}) == 1
        await sleep_until(250)
    assert calls == [0, 100, 200]


@pytest.mark.parametrize("after", [0, 7])
async def test_delay_from_reconciler_replaces_back_off_and_resync(after, caplog):
    name = f"own-{after}"
    steps, done = ["fail", "repeat", "end"], asyncio.Event()

    async def reconcile():
        step = steps.pop(0)
        if step == "fail":
            raise Retry(after=after)
        return after if step == "repeat" else done.set()

    async with started(ReconcileLoop(name, reconcile, backoff=Backoff(3600), resync=3600)):
        await done.wait()
    assert loop_time() == 2 * max(after, 0.001)
    assert not caplog.text
    assert metrics.REGISTRY.get_sample_value("antrea_reconcile_errors_total", {"name": name}) == 1


async def test_without_retry_an_error_ends_the_run():
    async def reconcile(text):
        raise Refused(text)

    loop = ReconcileLoop("fatal", reconcile, retry=False)
    for text in ("first", "second"):
        with pytest.raises(Refused, match=text):
            await loop.run(text)


async def test_reconcile_until_success_returns_after_the_first_success() -> None:
    started, attempts, tasks = loop_time(), [], asyncio.all_tasks()

    async def reconcile() -> None:
        attempts.append(round(loop_time() - started))
        if len(attempts) < 3:
            raise Refused

    await reconcile_until_success("once", reconcile, expected=(Refused,), backoff=Backoff(1, jitter=0))
    assert attempts == [0, 1, 3]
    assert asyncio.all_tasks() == tasks

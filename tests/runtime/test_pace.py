"""Urgent jobs keep a share of a busy event loop, and still yield to it. The clock is simulated."""

from __future__ import annotations

import asyncio
from itertools import pairwise

import pytest

from runtime import pace

STEPS = 10_000
STEP_SECONDS = 0.0001


class Clock:
    now = 0.0

    def monotonic(self):
        return self.now

    def step(self):
        self.now += STEP_SECONDS


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr(pace, "time", clock := Clock())
    return clock


async def send(clock):
    scheduler, done = pace.WatchScheduler(), asyncio.Event()
    for callback in [*[clock.step] * STEPS, done.set]:
        scheduler.wake(callback)
    await done.wait()


async def compute(clock):
    slices = pace.UrgentPace()
    for _ in range(STEPS):
        clock.step()
        if slices.due():
            await slices.yield_to_loop()


async def time_per_iteration(clock, jobs, other_work):
    """Return the time that the jobs take in each loop iteration, beside this much other work."""
    running, times = asyncio.gather(*(job(clock) for job in jobs)), []
    while not running.done():
        times.append(clock.now)
        await asyncio.sleep(0)
        clock.now += other_work
    await running
    return [after - before - other_work for before, after in pairwise(times)]


@pytest.mark.parametrize("job", [send, compute])
@pytest.mark.parametrize("other_work", [0.02, 0.04, 0.06])
async def test_urgent_job_keeps_a_share_of_a_busy_loop(clock, job, other_work):
    assert 0.3 < sum(await time_per_iteration(clock, [job], other_work)) / clock.now < 0.5


@pytest.mark.parametrize("job", [send, compute])
@pytest.mark.parametrize(("other_work", "longest"), [(0, 0.005), (0.01, 0.005), (10, 0.04)])
async def test_urgent_job_blocks_the_loop_for_a_limited_time(clock, job, other_work, longest):
    assert max(await time_per_iteration(clock, [job], other_work)) == pytest.approx(longest, rel=0.1)


async def test_urgent_jobs_do_not_keep_lengthening_each_others_turns(clock):
    assert max(await time_per_iteration(clock, [send, compute], other_work=0.01)) < 0.04


async def test_initial_states_keep_a_share_beside_an_endless_backlog_of_changes(clock):
    scheduler, iterations = pace.WatchScheduler(), 0

    def change():
        clock.step()
        scheduler.wake(change if not synchronized.done() else clock.step)

    async def connect():
        await scheduler.begin()
        for _ in range(50):
            clock.step()
            if scheduler.due(initial=True):
                await scheduler.yield_to_loop(initial=True)

    synchronized = asyncio.gather(*(connect() for _ in range(200)))
    scheduler.wake(change)
    while not synchronized.done():
        await asyncio.sleep(0)
        clock.now += 0.02
        iterations += 1
    assert iterations <= 200 * 50 * STEP_SECONDS / pace.SLICE_SECONDS


async def pass_through(turnstile, clock, queue, number, passed):
    await turnstile.enter(queue)
    clock.now += 0.002
    passed.append((queue, number))


@pytest.mark.parametrize(("other_work", "longest"), [(0, 0.006), (0.02, 0.012), (10, 0.022)])
async def test_turnstile_spreads_a_burst_over_iterations_and_keeps_its_order(clock, other_work, longest):
    turnstile, passed = pace.Turnstile(max_slices=4), []

    async def burst(clock):
        await asyncio.gather(*(pass_through(turnstile, clock, "agents", each, passed) for each in range(500)))

    assert max(await time_per_iteration(clock, [burst], other_work)) <= longest + 1e-9
    assert passed == [("agents", each) for each in range(500)]


async def test_a_long_queue_does_not_delay_another_and_cancelled_tasks_leave(clock):
    turnstile, passed = pace.Turnstile(max_slices=4), []
    burst = [asyncio.create_task(pass_through(turnstile, clock, "agents", n, passed)) for n in range(500)]
    await asyncio.sleep(0)
    await pass_through(turnstile, clock, "user", 0, passed)
    assert len(passed) < 12
    for task in burst[:-1]:
        task.cancel()
    await asyncio.gather(*burst, return_exceptions=True)
    assert passed[-1] == ("agents", 499)

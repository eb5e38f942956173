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
@pytest.mark.parametrize("other_work", [0.02, 0.05, 0.1])
async def test_urgent_job_keeps_a_share_of_a_busy_loop(clock, job, other_work):
    assert 0.3 < sum(await time_per_iteration(clock, [job], other_work)) / clock.now < 0.5


@pytest.mark.parametrize("job", [send, compute])
@pytest.mark.parametrize(("other_work", "longest"), [(0, 0.005), (0.01, 0.005), (10, 0.1)])
async def test_urgent_job_blocks_the_loop_for_a_limited_time(clock, job, other_work, longest):
    assert max(await time_per_iteration(clock, [job], other_work)) == pytest.approx(longest, rel=0.1)


async def test_urgent_jobs_do_not_keep_lengthening_each_others_turns(clock):
    assert max(await time_per_iteration(clock, [send, compute], other_work=0.01)) < 0.04

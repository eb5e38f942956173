"""Programs that the event loop runs."""

import asyncio
import os

import pytest

from runtime import subprocesses
from tests.support.waiting import eventually


async def gone(pid):
    await eventually(lambda: str(pid) not in os.listdir("/proc"))


async def test_more_than_a_pipe_holds_goes_in_and_comes_out():
    text = os.urandom(1 << 20)
    done = await subprocesses.run(["sh", "-c", "cat; echo no >&2; exit 3"], stdin=text, timeout=60)
    assert (done.returncode, done.stdout, done.stderr) == (3, text, b"no\n")


async def test_a_program_need_not_read_its_input():
    assert (await subprocesses.run(["true"], stdin=bytes(1 << 20), timeout=60)).returncode == 0


async def test_one_that_takes_too_long_is_killed():
    pids = []
    with pytest.raises(TimeoutError):
        await subprocesses.run(["sleep", "600"], timeout=0.01, started=pids.append)
    await gone(*pids)


async def test_one_whose_caller_is_cancelled_is_killed():
    pids = asyncio.Queue()
    task = asyncio.create_task(subprocesses.run(["sleep", "600"], timeout=600, started=pids.put_nowait))
    pid = await pids.get()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    await gone(pid)

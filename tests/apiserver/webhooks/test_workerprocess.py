"""Work in a process of its own: its answer, its refusals, and its end when it costs too much."""

from __future__ import annotations

import asyncio
import os

import pytest

from apiserver.webhooks.workerprocess import TooCostly, run_in_subprocess
from tests.apiserver.webhooks.work import MIB, end_at_once, fill_memory, never_end, refuse, reverse
from tests.support.waiting import eventually


async def test_the_answer_comes_back() -> None:
    data = os.urandom(3 * MIB)
    assert await run_in_subprocess(reverse, data) == data[::-1]


async def test_what_is_refused_is_told() -> None:
    with pytest.raises(ValueError, match="ümlaut is no good"):
        await run_in_subprocess(refuse, "ümlaut".encode())


@pytest.mark.parametrize("work", [fill_memory, never_end, end_at_once])
async def test_what_costs_too_much_is_ended(work: object) -> None:
    with pytest.raises(TooCostly):
        await run_in_subprocess(work, b"", memory=150 * MIB, cpu_seconds=1)  # type: ignore[arg-type]


async def test_worker_process_ends_when_its_caller_is_cancelled() -> None:
    started: list[asyncio.subprocess.Process] = []
    start = asyncio.create_subprocess_exec

    async def noted(*arguments: object, **options: object) -> asyncio.subprocess.Process:
        started.append(await start(*arguments, **options))  # type: ignore[arg-type]
        return started[0]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio, "create_subprocess_exec", noted)
        task = asyncio.create_task(run_in_subprocess(never_end, b""))
        await eventually(lambda: started)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    assert started[0].returncode is not None

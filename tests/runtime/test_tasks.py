"""Owned tasks, back-off, and the frame of a process."""

from __future__ import annotations

import asyncio
import itertools
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from runtime import log, metrics
from runtime.backoff import Backoff
from runtime.loopclock import loop_time
from runtime.tasks import OnCrash, Supervisor
from tests.support.patience import stretched
from tests.support.virtualtime import takes

PROJECT = Path(__file__).parents[2]


@pytest.mark.usefixtures("virtual_time")
async def test_crashed_task_is_reported_and_restarted_after_back_off(
    caplog: pytest.LogCaptureFixture,
) -> None:
    supervisor, runs = Supervisor("part"), 0
    done = asyncio.Event()

    async def work() -> None:
        nonlocal runs
        runs += 1
        if runs < 3:
            raise ValueError("not yet")
        done.set()

    before = metrics.REGISTRY.get_sample_value("antrea_task_crashes_total", {"task": "part/work"}) or 0
    supervisor.start("work", work, OnCrash.RESTART, Backoff(initial=1, jitter=0))
    await asyncio.wait_for(done.wait(), 60)
    await supervisor.close()
    assert (runs, loop_time()) == (3, 1 + 2)
    assert [record.levelname for record in caplog.records] == ["ERROR", "ERROR"]
    assert "part/work" in caplog.text
    after = metrics.REGISTRY.get_sample_value("antrea_task_crashes_total", {"task": "part/work"})
    assert after == before + 2
    assert supervisor.failed is None


async def test_a_task_that_the_process_needs_ends_it() -> None:
    supervisor = Supervisor()
    child = supervisor.child("part")

    async def work() -> None:
        raise ValueError("broken")

    child.start("work", work, OnCrash.END)
    await asyncio.wait_for(supervisor.wait_for_stop(), 60)
    await supervisor.close()
    assert isinstance(supervisor.failed, ValueError)


@pytest.mark.usefixtures("virtual_time")
async def test_close_cancels_tasks_and_runs_closers_in_reverse_within_grace_period() -> None:
    supervisor, order = Supervisor(), []

    async def forever() -> None:
        try:
            await asyncio.sleep(3600)
        finally:
            order.append("cancelled")

    async def closer(name: str) -> None:
        order.append(name)

    async def hangs() -> None:
        await asyncio.sleep(3600)

    async def fails() -> None:
        raise OSError("gone")

    supervisor.start("a", forever)
    supervisor.on_close("first", lambda: closer("first"))
    supervisor.on_close("hangs", hangs)
    supervisor.on_close("fails", fails)
    supervisor.on_close("last", lambda: closer("last"))
    await asyncio.sleep(0)
    with takes(4):
        await supervisor.close()
    assert order == ["cancelled", "last", "first"]
    assert not [task for task in asyncio.all_tasks() if task is not asyncio.current_task()]


@given(st.floats(0.01, 5), st.floats(1.1, 4), st.floats(0, 1))
def test_back_off_grows_within_its_bounds(initial: float, factor: float, jitter: float) -> None:
    backoff = Backoff(initial, 10, factor, jitter)
    previous = initial
    for _ in range(20):
        delay = backoff.next()
        assert previous * (1 - jitter) * 0.999 <= delay <= previous * 1.001
        previous = min(10, previous * factor)
    backoff.reset()
    assert backoff.next() <= initial


def test_verbosity_opens_levels(capsys: pytest.CaptureFixture[str]) -> None:
    log.setup(2)
    logger = log.get("part")
    for n in range(4):
        logger.log(log.V(n), "line %d", n)
    lines = capsys.readouterr().err.splitlines()
    assert [line.split(" ", 2)[2] for line in lines] == [
        "INFO part: line 0", "V(1) part: line 1", "V(2) part: line 2",
    ]  # fmt: skip
    with pytest.raises(ValueError, match="negative"):
        log.set_verbosity(-1)
    assert log.verbosity() == 2


PROGRAM = """
import asyncio, os, signal, sys
sys.path.insert(0, {project!r})
from runtime import log, process
from runtime.errors import ConfigurationError
from runtime.tasks import OnCrash

async def serve(supervisor):
    if {what!r} == "refuse":
        raise ConfigurationError("The key x in f.conf is wrong: correct it.")
    async def crash():
        raise ValueError("oh")
    async def stubborn():
        while True:
            try:
                await asyncio.sleep(3600)
            except asyncio.CancelledError:
                pass
    if {what!r} == "crash":
        supervisor.start("t", crash, OnCrash.END)
    if {what!r} == "stubborn":
        supervisor.start("t", stubborn)
    print("up", flush=True)
    if {what!r} == "restart" and "RESTARTED" not in os.environ:
        os.environ["RESTARTED"] = "1"
        supervisor.request_restart()
    if {what!r} == "stop during restart":
        async def terminate():
            os.kill(os.getpid(), signal.SIGTERM)
            while supervisor.restarts:
                await asyncio.sleep(0)
        supervisor.on_close("t", terminate)
        supervisor.request_restart()

log.setup()
sys.exit(process.run("p", serve))
"""


def start(what: str) -> subprocess.Popen[str]:
    program = PROGRAM.format(project=str(PROJECT), what=what)
    return subprocess.Popen(
        [sys.executable, "-c", program], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )


@pytest.mark.parametrize("what", ["serve", "stubborn"])
def test_sigterm_ends_a_process_within_five_seconds(what: str) -> None:
    process = start(what)
    assert process.stdout is not None
    assert process.stdout.readline() == "up\n"
    started = time.monotonic()
    process.send_signal(signal.SIGTERM)
    _, stderr = process.communicate(timeout=stretched(15))
    assert process.returncode == 0, stderr
    assert time.monotonic() - started < stretched(5)


def test_a_restart_runs_the_same_command_in_the_same_process() -> None:
    process = start("restart")
    assert [process.stdout.readline(), process.stdout.readline()] == ["up\n", "up\n"]
    assert process.poll() is None
    process.terminate()
    process.communicate(timeout=stretched(15))
    assert process.returncode == 0


def test_sigterm_cancels_a_restart() -> None:
    process = start("stop during restart")
    assert process.communicate(timeout=stretched(15))[0] == "up\n"
    assert process.returncode == 0


def test_a_refused_configuration_is_one_sentence_and_status_one() -> None:
    process = start("refuse")
    _, stderr = process.communicate(timeout=stretched(15))
    assert process.returncode == 1
    assert "p: The key x in f.conf is wrong: correct it." in stderr
    assert "Traceback" not in stderr


def test_a_crash_of_what_is_needed_is_status_one() -> None:
    process = start("crash")
    _, stderr = process.communicate(timeout=stretched(15))
    assert process.returncode == 1
    assert "ValueError: oh" in stderr


@pytest.mark.usefixtures("virtual_time")
async def test_close_waits_for_child_with_extra_grace() -> None:
    supervisor, closed = Supervisor(), asyncio.Event()

    async def close_slowly() -> None:
        await asyncio.sleep(63)
        closed.set()

    supervisor.child("slow", lambda: 60.0).on_close("slow", close_slowly)
    assert supervisor.extra_grace == 60.0
    with takes(63):
        await supervisor.close()
    assert closed.is_set()


@pytest.mark.usefixtures("virtual_time")
async def test_restart_back_off_starts_over_after_task_ran_for_a_while(monkeypatch) -> None:
    monkeypatch.setattr("random.random", lambda: 0)
    supervisor, starts, lifetimes = Supervisor(), [], [0, 0, 59, 62, 3600]

    async def work() -> None:
        starts.append(loop_time())
        await asyncio.sleep(lifetimes[len(starts) - 1])
        raise ValueError("crash")

    supervisor.start("work", work, OnCrash.RESTART)
    await asyncio.sleep(600)
    await supervisor.close()
    intervals = [later - earlier for earlier, later in itertools.pairwise(starts)]
    assert intervals == pytest.approx([0.2, 0.4, 59 + 0.8, 62 + 0.2])

"""The controller's last word on a policy is the node's last."""

from __future__ import annotations

import asyncio
import itertools

import pytest

from agent.core.policies.reconcile import Realization
from agent.core.policies.report import GATHER, Reporter
from agent.datapath.pipeline.results import ProgrammerError
from client.errors import ConnectionFailed
from runtime.loopclock import loop_time
from tests.support.virtualtime import takes

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.mark.parametrize("later", list(itertools.product(["", "refused"], repeat=3)))
@pytest.mark.parametrize("under_way", [False, True])
async def test_last_status_wins_while_report_is_pending_or_in_flight(later, under_way) -> None:
    heard, waiting = [], list(later)

    def say(failure: str) -> None:
        reporter.put([Realization("p", 1, failure)])

    class Controller:
        async def request(self, *_, body, **__) -> None:
            while heard and waiting:
                say(waiting.pop(0))
            heard.append(body[0].failure)

    async def connect() -> Controller:
        return Controller()

    reporter = Reporter("n", connect, lambda _: True)
    running = asyncio.create_task(reporter.run())
    say("")
    await asyncio.sleep(1)
    say("refused")
    while waiting and not under_way:
        say(waiting.pop(0))
    await asyncio.sleep(1)
    running.cancel()
    assert (heard[0], heard[-1], waiting) == ("", later[-1], [])


async def test_agent_among_5000_delays_its_report_by_up_to_9_seconds(monkeypatch) -> None:
    ranges, connected = [], asyncio.Event()
    monkeypatch.setattr("random.uniform", lambda *bounds: ranges.append(bounds) or bounds[1])

    async def connect() -> None:
        connected.set()
        await asyncio.Event().wait()

    reporter = Reporter("n", connect, lambda _: True, cluster_size=lambda: 5000)
    running = asyncio.create_task(reporter.run())
    reporter.put([Realization("p", 1, "")])
    await connected.wait()
    running.cancel()
    assert ranges == [(0, 9)]
    assert loop_time() == pytest.approx(GATHER + 9)


async def test_report_is_retried_every_3_seconds_during_outage(monkeypatch) -> None:
    monkeypatch.setattr("random.uniform", max)
    monkeypatch.setattr("random.random", lambda: 0)
    attempts: asyncio.Queue[None] = asyncio.Queue()

    async def connect() -> None:
        attempts.put_nowait(None)
        raise ConnectionFailed("refused")

    reporter = Reporter("n", connect, lambda _: True)
    running = asyncio.create_task(reporter.run())
    reporter.put([Realization("p", 1, "")])
    await attempts.get()
    for _ in range(8):
        with takes(3 + GATHER):
            await attempts.get()
    running.cancel()
    assert reporter.reported == 0


@pytest.mark.parametrize(
    ("requests", "delay"), [([0], 0), ([20], 20), ([10**9], 60), ([20, 20], 21), ([20, 5], 6), ([20, 0], 1)]
)
async def test_the_controllers_last_request_postpones_reports_by_up_to_a_minute(requests, delay) -> None:
    connected = asyncio.Event()

    async def connect() -> None:
        connected.set()
        await asyncio.Event().wait()

    reporter = Reporter("n", connect, lambda _: True)
    running = asyncio.create_task(reporter.run())
    reporter.put([Realization("p", 1, "")])
    for second, seconds in enumerate(requests):
        await asyncio.sleep(second)
        reporter.postpone(seconds)
    await connected.wait()
    running.cancel()
    assert (loop_time(), reporter.is_postponed) == (pytest.approx(delay, abs=3 * GATHER), False)


async def test_a_policy_is_reported_only_after_cached_flows_are_revalidated() -> None:
    events = []

    class Controller:
        async def request(self, *_, **__) -> None:
            events.append("report")

    async def connect() -> Controller:
        return Controller()

    async def wait_enforced() -> None:
        if not events:
            events.append("timeout")
            raise ProgrammerError("Open vSwitch has not revalidated its flows")
        events.append("revalidated")

    reporter = Reporter("n", connect, lambda _: True)
    reporter.wait_enforced = wait_enforced
    running = asyncio.create_task(reporter.run())
    reporter.put([Realization("p", 1, "")])
    await asyncio.sleep(4)
    running.cancel()
    assert events == ["timeout", "revalidated", "report"]

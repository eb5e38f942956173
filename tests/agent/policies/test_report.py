"""The controller's last word on a policy is the node's last."""

from __future__ import annotations

import asyncio
import itertools

import pytest

from agent.core.policies.reconcile import Realization
from agent.core.policies.report import Reporter
from client.errors import ConnectionFailed


@pytest.mark.parametrize("later", list(itertools.product(["", "refused"], repeat=3)))
@pytest.mark.parametrize("under_way", [False, True])
async def test_whatever_is_said_while_a_report_waits_or_is_under_way(later, under_way, monkeypatch) -> None:
    monkeypatch.setattr("agent.core.policies.report.GATHER", 0)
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

    async def quiet() -> None:
        for _ in range(20):
            await asyncio.sleep(0)

    reporter = Reporter("n", connect, lambda _: True)
    running = asyncio.create_task(reporter.run())
    say("")
    await quiet()
    say("refused")
    while waiting and not under_way:
        say(waiting.pop(0))
    await quiet()
    running.cancel()
    assert (heard[0], heard[-1], waiting) == ("", later[-1], [])


async def test_an_agent_among_5000_delays_its_report_at_random(monkeypatch) -> None:
    ranges, connected = [], asyncio.Event()
    monkeypatch.setattr("random.uniform", lambda *bounds: ranges.append(bounds) or 0)

    async def connect() -> None:
        connected.set()
        await asyncio.Event().wait()

    reporter = Reporter("n", connect, lambda _: True, cluster_size=lambda: 5000)
    running = asyncio.create_task(reporter.run())
    reporter.put([Realization("p", 1, "")])
    await connected.wait()
    running.cancel()
    assert ranges == [(0, 4.5)]


async def test_an_outage_does_not_lengthen_the_delay_between_attempts(monkeypatch) -> None:
    monkeypatch.setattr("agent.core.policies.report.max_reconnect_delay", lambda _: 0.01)
    attempts: asyncio.Queue[None] = asyncio.Queue()

    async def connect() -> None:
        attempts.put_nowait(None)
        raise ConnectionFailed("refused")

    reporter = Reporter("n", connect, lambda _: True)
    running = asyncio.create_task(reporter.run())
    reporter.put([Realization("p", 1, "")])
    async with asyncio.timeout(60):  # exponential backoff would take minutes
        for _ in range(8):
            await attempts.get()
    running.cancel()
    assert reporter.reported == 0

"""The controller's last word on a policy is the node's last."""

from __future__ import annotations

import asyncio
import itertools

import pytest

from agent.policies.reconcile import Realization
from agent.policies.report import Reporter


@pytest.mark.parametrize("later", list(itertools.product(["", "refused"], repeat=3)))
@pytest.mark.parametrize("under_way", [False, True])
async def test_whatever_is_said_while_a_report_waits_or_is_under_way(later, under_way, monkeypatch) -> None:
    monkeypatch.setattr("agent.policies.report.GATHER", 0)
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

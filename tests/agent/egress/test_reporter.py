"""An Egress whose status the API refuses is tried again by itself, and nobody waits for it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from agent.features.egress import status
from agent.features.egress.inputs import read_egress
from agent.features.egress.status import Report, Reporter
from client.errors import ApiError
from client.informer import Informer
from runtime.backoff import Backoff
from tests.agent.egress.test_disputes import calm
from tests.agent.egress.world import raw

HERE = Report("n1", "1.1.1.1")
HOUR = 3600.0


class Api:
    """Refuses the status of the Egress "bad"."""

    def __init__(self) -> None:
        self.now = 0.0
        self.asked: list[str] = []
        self.egresses = Informer("Egress", read_egress)
        self.reporter = Reporter(self, "n1", self.egresses, lambda: True, lambda: self.now)  # type: ignore[arg-type]

    async def patch(self, path: str, patch: Any) -> None:
        self.asked.append(path.split("/")[-2])
        if self.asked[-1] == "bad":
            raise ApiError(403, "Forbidden", "a policy denies it")

    async def create(self, path: str, event: Any) -> None:
        self.asked.append(event["reason"])

    async def report(self, **reports: Report) -> None:
        self.reporter.report(reports)
        await calm()


@pytest.fixture
async def api(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Api]:
    """After a failure comes a pause of an hour."""
    monkeypatch.setattr(status, "Backoff", lambda **_: Backoff(HOUR, HOUR, jitter=0))
    made = Api()
    await made.egresses.list_page([raw({"metadata": {"name": name}}) for name in ("bad", "good")])
    task = asyncio.create_task(made.reporter.run())
    await made.report(bad=HERE)
    yield made
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_the_status_and_events_of_others_are_written_at_once(api: Api) -> None:
    api.reporter.event(api.egresses.objects["good"], assigned=True)
    await api.report(bad=HERE, good=HERE)
    assert api.asked == ["bad", "good", "IPAssigned"]


async def test_it_is_tried_again_after_its_pause(api: Api) -> None:
    assert api.reporter._patience() == HOUR
    api.now += HOUR
    await api.report(bad=HERE)
    assert api.asked == ["bad", "bad"]


async def test_something_new_about_it_is_tried_at_once(api: Api) -> None:
    await api.report(bad=Report("n1", "1.1.1.2"))
    assert api.asked == ["bad", "bad"]

"""Two nodes that do not hear of each other have one address, and both say so in the Egress's status."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import msgspec

from agent.features.egress import status
from agent.features.egress.inputs import Egress, read_egress
from agent.features.egress.status import Report, Reporter
from client.informer import Informer
from client.watch import WatchFrame
from tests.agent.egress.world import raw


class Api:
    """An Egress that agents write to, and follow."""

    def __init__(self) -> None:
        self.tables: list[Informer[Egress]] = []
        self.writers: list[str] = []
        self.events: list[str] = []
        self.document: dict[str, Any] = {"metadata": {"name": "e", "resourceVersion": "1"}}

    async def table(self) -> Informer[Egress]:
        table = Informer("Egress", read_egress)
        await table.list_started()
        await table.list_page([raw(self.document)])
        await table.list_finished()
        self.tables.append(table)
        return table

    async def patch(self, path: str, patch: Any) -> None:
        assert path.endswith("/egresses/e/status")
        patch = msgspec.to_builtins(patch)
        assert patch["metadata"] == {"resourceVersion": self.document["metadata"]["resourceVersion"]}
        self.writers.append(patch["status"]["egressNode"])
        version = str(len(self.writers) + 1)
        self.document = {
            **self.document,
            "metadata": {"name": "e", "resourceVersion": version},
            "status": patch["status"],
        }
        await self.change()

    async def create(self, path: str, event: Any) -> None:
        self.events.append(event["note"])

    async def change(self) -> None:
        for table in self.tables:
            await table.events([WatchFrame("MODIFIED", raw(self.document))])


@asynccontextmanager
async def reporting(api: Api, name: str, sees_majority: bool, clock: list[float]) -> AsyncIterator[Reporter]:
    reporter = Reporter(
        api,  # type: ignore[arg-type]
        name,
        await api.table(),
        lambda: sees_majority,
        lambda: clock[0],
    )
    task = asyncio.create_task(reporter.run())
    try:
        yield reporter
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def calm() -> None:
    for _ in range(100):
        await asyncio.sleep(0)


async def test_who_hears_of_most_nodes_has_the_last_word() -> None:
    api, clock = Api(), [0.0]
    async with reporting(api, "lone", False, clock) as lone, reporting(api, "many", True, clock) as many:
        lone.report({"e": Report("lone", "1.1.1.1")})
        await calm()
        many.report({"e": Report("many", "1.1.1.1")})
        await calm()
        assert api.writers == ["lone", "many"]
        for _ in range(20):  # ten minutes
            clock[0] += status.DOUBT / 2
            for reporter in (lone, many):
                reporter.report(dict(reporter._reports))
                await calm()
        assert api.writers[-1] == "many"
        assert len(api.writers) < 25


async def test_a_static_ip_on_two_live_nodes_is_written_once_by_each() -> None:
    api, clock = Api(), [0.0]
    async with reporting(api, "n1", True, clock) as first, reporting(api, "n2", True, clock) as second:

        async def report_repeatedly(**reporters: Reporter) -> None:
            for _ in range(5):
                clock[0] += status.DOUBT
                for node, reporter in reporters.items():
                    reporter.alive = set(reporters)
                    reporter.report({"e": Report(node, "1.1.1.1")})
                    await calm()

        await report_repeatedly(n1=first, n2=second)
        assert api.writers == ["n1", "n2"]
        assert api.events == ["1.1.1.1 is on Node n1 and on Node n2; remove it from one of them"]

        second.report({})
        await report_repeatedly(n1=first)
        assert api.writers == ["n1", "n2", "n1"]


async def test_what_is_new_is_written_at_once() -> None:
    api, clock = Api(), [0.0]
    async with reporting(api, "n1", False, clock) as reporter:
        reporter.report({"e": Report("n1", "1.1.1.1")})
        await calm()
        reporter.report({"e": Report("n1", "1.1.1.2")})
        await calm()
        assert api.writers == ["n1", "n1"]
        assert api.document["status"]["egressIP"] == "1.1.1.2"


async def test_what_was_true_before_an_egress_had_its_address_is_not_said_any_more() -> None:
    """Another node is faster: it has the address, and says so, while this one still thinks of none."""
    api, clock = Api(), [0.0]
    async with reporting(api, "slow", True, clock) as slow, reporting(api, "fast", True, clock) as fast:
        slow.report({"e": Report(wanted="")})
        api.document["spec"] = {"egressIP": "1.1.1.1"}
        fast.report({"e": Report("fast", "1.1.1.1", wanted="1.1.1.1")})
        await api.change()
        await calm()
        assert api.writers == ["fast"]


async def test_who_takes_back_what_was_said_leaves_the_word_of_a_new_owner() -> None:
    api, clock = Api(), [0.0]
    async with reporting(api, "slow", True, clock) as slow, reporting(api, "fast", True, clock) as fast:
        slow.report({"e": Report(instead_of="")})
        fast.report({"e": Report("fast", "1.1.1.1")})
        await calm()
        assert api.writers == ["fast"]

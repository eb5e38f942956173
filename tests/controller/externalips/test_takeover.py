"""A replica begins to lead while its watches have not brought yet what the last leader has written."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest

from client.errors import ConnectionFailed
from client.resources import EGRESSES, EXTERNAL_IP_POOLS, SERVICES, Resource
from client.rest import Response, RestClient
from client.watch import WatchFrame
from controller.core.informers.watches import Watches
from controller.features.egress.externalips.assignment import Assignment, Tables, egress_table
from controller.features.egress.externalips.cache_sync import caught_up
from runtime.features import FeatureGates
from tests.controller.externalips.cluster import Cluster, assigning
from tests.support.patience import stretched
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]

TEN = "10.10.0.11-10.10.0.20"


class Standby(RestClient):
    """One of its watches brings nothing until, as the leader, it has written to an Egress or has looked at
    that resource twice."""

    def __init__(self, cluster: Cluster, late: Resource) -> None:
        super().__init__(cluster.kube.endpoint)
        self.late = late
        self.looks = 0
        self.free = asyncio.Event()
        self.watches = Watches()
        self.tables = Tables.among(self.watches, FeatureGates("C", {}))
        self.tasks: list[asyncio.Task[None]] = []

    async def request(self, method: str, path: str, **options: Any) -> Response:
        response = await super().request(method, path, **options)
        self.looks += path == self.late.path()
        if self.looks > 1 or (method == "PATCH" and path.startswith(EGRESSES.path())):
            self.free.set()
        return response

    def lead(self) -> None:
        self.tasks.append(asyncio.create_task(Assignment(self, self.tables).run()))

    async def has_heard_of(self, egress: str) -> None:
        async def heard() -> bool:
            return self.tables.egresses is not None and ("", egress) in self.tables.egresses.heard

        await eventually(heard, f"Egress {egress} is heard of", ignoring=API_ERRORS)


@asynccontextmanager
async def standby(cluster: Cluster, late: Resource) -> AsyncIterator[Standby]:
    made = Standby(cluster, late)
    async with made:
        [handler] = [table.input for table in made.watches.tables if table.resource == late]
        events = handler.events

        async def held(frames: Sequence[WatchFrame]) -> None:
            await made.free.wait()
            await events(frames)

        async def listed() -> bool:
            return all(table.listed for table in made.watches.tables)

        handler.events = held  # type: ignore[method-assign, assignment]
        made.tasks += [
            asyncio.create_task(one.run()) for one in made.watches.reflectors(cluster.kube).values()
        ]
        try:
            await eventually(listed, "everything is listed", ignoring=API_ERRORS)
            yield made
        finally:
            for task in made.tasks:
                task.cancel()
            await asyncio.gather(*made.tasks, return_exceptions=True)


async def test_what_an_egress_has_got_is_not_given_again(cluster: Cluster) -> None:
    await cluster.pool("p", TEN)
    await cluster.egress("second", "p")
    async with standby(cluster, EGRESSES) as replica:
        await cluster.egress("first", "p", "10.10.0.11")
        replica.lead()
        await cluster.has("second", "10.10.0.12")
        await cluster.has("first", "10.10.0.11")


async def test_what_a_service_has_got_is_not_given_again(cluster: Cluster) -> None:
    await cluster.pool("p", TEN)
    async with standby(cluster, SERVICES) as replica:
        async with assigning(cluster.kube):
            await cluster.service("first", "p")
            await cluster.serves("first", "10.10.0.11")
        await cluster.egress("second", "p")
        await replica.has_heard_of("second")
        replica.lead()
        await cluster.has("second", "10.10.0.12")
        await cluster.serves("first", "10.10.0.11")


async def test_an_address_of_a_new_range_is_not_taken_away(cluster: Cluster) -> None:
    await cluster.pool("p", TEN)
    async with standby(cluster, EXTERNAL_IP_POOLS) as replica:
        ranges = [{"start": "10.10.0.11", "end": "10.10.0.20"}, {"cidr": "10.20.0.0/24"}]
        await cluster.kube.patch(EXTERNAL_IP_POOLS.path("p"), {"spec": {"ipRanges": ranges}})
        async with assigning(cluster.kube):
            await cluster.egress("first", "p", "10.20.0.7")
            await cluster.has("first", "10.20.0.7")
        await cluster.egress("second", "p")
        await replica.has_heard_of("second")
        replica.lead()
        await cluster.has("second", "10.10.0.11")
        await cluster.has("first", "10.20.0.7")


async def test_nobody_waits_to_hear_of_what_has_gone_meanwhile(cluster: Cluster) -> None:
    """Given a first list that fails, and an Egress that only the second one has."""
    lists = 0

    class Changing(RestClient):
        async def request(self, method: str, path: str, **options: Any) -> Response:
            nonlocal lists
            lists += 1
            if lists == 1:
                raise ConnectionFailed("the server is away")
            await (
                cluster.egress("brief", "p") if lists == 2 else cluster.kube.delete(EGRESSES.path("brief"))
            )
            return await super().request(method, path, **options)

    async with Changing(cluster.kube.endpoint) as client, asyncio.timeout(stretched(60)):
        await caught_up(client, egress_table(), lambda egress: egress.metadata.resource_version)
    assert lists == 3

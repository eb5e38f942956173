"""Traceflows in a Kubernetes API: which of them run, with which tags, and how they end."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Any

import pytest
import pytest_asyncio

from apis.antrea.traceflows import TAGS
from client.resources import TRACEFLOWS
from client.rest import RestClient
from controller.core.informers.watches import Watches
from controller.features.traceflow import assignment
from runtime.clock import now, stamp
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]
DELIVERED = {
    "node": "node-1",
    "role": "Sender",
    "observations": [
        {"component": "SpoofGuard", "action": "Forwarded"},
        {"component": "Forwarding", "componentInfo": "Output", "action": "Delivered", "pod": "shop/web"},
    ],
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ControlPlane]:
    """The lab's API with Antrea's custom resources, and no controller."""
    started = ControlPlane(tmp_path_factory.mktemp("plane"))
    try:
        await started.start_api()
        await started.bootstrap()
        yield started
    finally:
        await started.end()


@asynccontextmanager
async def assigning(client: RestClient) -> AsyncIterator[None]:
    """What antrea-controller does with Traceflows."""
    watches = Watches()
    traces = assignment.table(watches)
    tasks = [asyncio.create_task(each.run()) for each in watches.reflectors(client).values()]
    tasks.append(asyncio.create_task(assignment.Assignment(client, traces).run()))
    try:
        yield
        assert not any(task.done() for task in tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


class Traces:
    """Those of one test, by name."""

    def __init__(self, plane: ControlPlane) -> None:
        self.kube, self._plane = plane.kube, plane

    async def begin(self, *names: str, **spec: Any) -> None:
        ends = {
            "source": {"namespace": "shop", "pod": "client"},
            "destination": {"namespace": "shop", "pod": "web"},
        }
        for name in names:
            metadata = {"name": name}
            document = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "Traceflow", "metadata": metadata}
            await self.kube.create(TRACEFLOWS.path(), {**document, "spec": {**ends, "timeout": 300, **spec}})

    async def say(self, name: str, **status: Any) -> None:
        """As an agent does."""
        await self.kube.patch(TRACEFLOWS.path(name, subresource="status"), {"status": status})

    async def status(self, name: str) -> dict[str, Any]:
        return (await self._plane.json(TRACEFLOWS.path(name))).get("status") or {}

    async def until(self, name: str, check: Callable[[dict[str, Any]], object]) -> dict[str, Any]:
        async def look() -> dict[str, Any] | None:
            found = await self.status(name)
            return found if check(found) else None

        return dict(
            await eventually(look, f"Traceflow {name} is as expected", timeout=20, ignoring=API_ERRORS)
        )

    async def runs(self, name: str) -> int:
        return int((await self.until(name, lambda status: status.get("dataplaneTag")))["dataplaneTag"])

    async def clean(self) -> None:
        for item in (await self._plane.json(TRACEFLOWS.path()))["items"]:
            await self.kube.delete(TRACEFLOWS.path(item["metadata"]["name"]))


@pytest_asyncio.fixture(loop_scope="module")
async def traces(plane: ControlPlane) -> AsyncIterator[Traces]:
    made = Traces(plane)
    yield made
    await made.clean()


async def test_a_trace_from_its_begin_to_its_end(traces: Traces) -> None:
    async with assigning(traces.kube):
        await traces.begin("t")
        running = await traces.until("t", lambda status: status.get("phase") == "Running")
        assert running.keys() == {"phase", "startTime", "dataplaneTag"}
        assert running["dataplaneTag"] in TAGS
        await traces.say("t", results=[DELIVERED])
        ended = await traces.until("t", lambda status: status.get("phase") == "Succeeded")
        assert ended.pop("startTime") == running["startTime"]
        sent, delivered = map(dict, DELIVERED["observations"])
        delivered["details"] = {"pod": delivered.pop("pod")}
        assert ended == {
            "phase": "Succeeded",
            "reason": "Delivered to Pod shop/web on Node node-1",
            "results": [{**DELIVERED, "observations": [sent, delivered]}],
        }


async def test_time_is_over(traces: Traces) -> None:
    async with assigning(traces.kube):
        await traces.begin("t", timeout=1)
        ended = await traces.until("t", lambda status: status.get("phase") == "Failed")
        assert ended["reason"].startswith(
            "Traceflow timeout: the antrea-agent on the Node of Pod shop/client"
        )
        assert "dataplaneTag" not in ended


async def test_more_than_there_are_tags(traces: Traces) -> None:
    """The others wait, say so, and are next."""
    names = [f"t{number:02}" for number in range(len(TAGS) + 2)]
    async with assigning(traces.kube):
        await traces.begin(*names)
        assert {await traces.runs(name) for name in names[:-2]} == set(TAGS)
        for name in names[-2:]:
            assert await traces.until(name, bool) == {"reason": assignment.WAITING}
        tag = (await traces.status(names[3]))["dataplaneTag"]
        await traces.kube.delete(TRACEFLOWS.path(names[3]))
        assert await traces.runs(names[-2]) == tag
        await traces.say(names[5], phase="Failed", reason="Node: node-1, error: x", dataplaneTag=None)
        assert await traces.runs(names[-1])
        assert "reason" not in await traces.status(names[-1])


async def test_another_controller_goes_on(traces: Traces) -> None:
    async with assigning(traces.kube):
        await traces.begin("a", "late")
        before = {name: await traces.runs(name) for name in ("a", "late")}
    await traces.say("a", results=[DELIVERED])
    await traces.say("late", startTime=stamp(now() - timedelta(seconds=298)))
    await traces.begin("new")
    async with assigning(traces.kube):
        await traces.until("a", lambda status: status.get("phase") == "Succeeded")
        assert await traces.runs("new") not in before.values()
        await traces.until("late", lambda status: status.get("phase") == "Failed")


@pytest.mark.parametrize("begun", ["yesterday", "2024-01-01T00:00:00"])
async def test_a_start_that_is_no_moment_ends_its_trace_alone(traces: Traces, begun: str) -> None:
    async with assigning(traces.kube):
        await traces.begin("odd")
        await traces.runs("odd")
        await traces.say("odd", startTime=begun)
        await traces.until("odd", lambda status: status.get("phase") == "Failed")
        await traces.begin("next")
        assert await traces.runs("next")

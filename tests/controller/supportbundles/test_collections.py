"""From a SupportBundleCollection to what agents are told, and from their reports to its status."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import msgspec
import pytest
import pytest_asyncio

from apis.record import Change, Media
from client.resources import (
    SECRETS,
)
from client.resources import SUPPORT_BUNDLE_COLLECTIONS as COLLECTIONS
from controller.core.informers.watches import Watches
from controller.core.replicas.replication import ReportReplicator
from controller.core.status.writer import Statuses
from controller.features.supportbundles import collections
from controller.features.supportbundles.admission import SupportBundleCollections
from controller.features.supportbundles.collections import Collections
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]

CRD = "crd.antrea.io/v1alpha1"


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def plane(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[ControlPlane]:
    """The lab's API with three Nodes, an ExternalNode and a Secret, and no controller."""
    started = ControlPlane(tmp_path_factory.mktemp("plane"))
    try:
        await started.start_api()
        await started.bootstrap()
        for name in "abc":
            metadata = {"name": name, "labels": {"name": name}}
            await started.create({"apiVersion": "v1", "kind": "Node", "metadata": metadata})
        await started.create(
            {
                "apiVersion": CRD,
                "kind": "ExternalNode",
                "metadata": {"name": "vm", "namespace": "default"},
                "spec": {"interfaces": [{"ips": ["192.0.2.9"]}]},
            },
            secret("login", username="u", password="p", token="t", apikey="k"),
        )
        yield started
    finally:
        await started.end()


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(collections, "RETRY", 0.1)


def secret(name: str, **data: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "default"}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data}


class Told:
    """What agents would see."""

    def __init__(self) -> None:
        self.now: dict[str, Any] = {}

    def publish(self, changes: list[Change]) -> None:
        for change in changes:
            if change.new is None:
                del self.now[change.key[1]]
            else:
                self.now[change.key[1]] = change.new

    def content(self, name: str) -> Any:
        return msgspec.json.decode(self.now[name].encode(Media.JSON, None, "7"))


class Run:
    def __init__(self, plane: ControlPlane, controller: Collections, told: Told) -> None:
        self._plane = plane
        self.controller = controller
        self.told = told

    async def create(self, name: str, auth: str = "BasicAuthentication", **spec: Any) -> None:
        authentication = {"authType": auth, "authSecret": {"name": "login", "namespace": "default"}}
        spec = {"fileServer": {"url": "h:22/a"}, "authentication": authentication, **spec}
        await self._plane.create(
            {"apiVersion": CRD, "kind": "SupportBundleCollection", "metadata": {"name": name}, "spec": spec}
        )

    async def asked(self, name: str) -> set[str]:
        await eventually(lambda: name in self.told.now, f"agents are told of {name}", timeout=10)
        return set(self.told.now[name].span)

    async def says(self, name: str, condition: str, status: str = "True") -> dict[str, Any]:
        """The condition, once it has the status."""

        async def look() -> Any:
            found = (await self._plane.json(COLLECTIONS.path(name))).get("status", {}).get("conditions", ())
            return [each for each in found if (each["type"], each["status"]) == (condition, status)]

        return dict(
            (await eventually(look, f"{condition} of {name} is {status}", timeout=10, ignoring=API_ERRORS))[0]
        )

    def report(self, name: str, *nodes: str, error: str = "") -> None:
        self.controller.report(
            name, [{"nodeName": node, "completed": not error, "error": error} for node in nodes]
        )


@asynccontextmanager
async def controller(plane: ControlPlane, leads: bool = True) -> AsyncIterator[Run]:
    watches, told = Watches(), Told()
    table = watches.add(SupportBundleCollections())
    made = Collections(plane.kube, Statuses(plane.kube), table, told.publish, ReportReplicator())
    tasks = [asyncio.create_task(each.run()) for each in watches.reflectors(plane.kube).values()]
    tasks += [asyncio.create_task(each()) for each in (made.run, *[made.statuses.run] * leads)]
    try:
        yield Run(plane, made, told)
        assert not any(task.done() for task in tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


@pytest_asyncio.fixture(loop_scope="module")
async def run(plane: ControlPlane) -> AsyncIterator[Run]:
    async with controller(plane) as made:
        yield made
    for item in (await plane.json(COLLECTIONS.path()))["items"]:
        await plane.kube.delete(COLLECTIONS.path(item["metadata"]["name"]))


SELECTED = {"nodeSelector": {"matchExpressions": [{"key": "name", "operator": "In", "values": ["b", "c"]}]}}


@pytest.mark.parametrize(
    ("spec", "asked"),
    [
        ({"nodes": {}}, {"a", "b", "c"}),
        ({"nodes": {"nodeNames": ["a", "none"]}}, {"a"}),
        ({"nodes": SELECTED}, {"b", "c"}),
        ({"nodes": {"nodeNames": ["a", "b"], **SELECTED}}, {"a", "b", "c"}),
        ({"externalNodes": {"namespace": "default"}}, {"default/vm"}),
        ({"nodes": {"nodeNames": ["a"]}, "externalNodes": {"namespace": "other"}}, {"a"}),
    ],
)
async def test_who_is_asked(run: Run, spec: dict[str, Any], asked: set[str]) -> None:
    await run.create("x", **spec)
    assert await run.asked("x") == asked


async def test_what_agents_are_told(run: Run) -> None:
    server = {"url": "sftp://h:22/a", "hostPublicKey": "AAAA"}
    await run.create("x", nodes={}, fileServer=server, sinceTime="2h", expirationMinutes=5)
    await run.asked("x")
    content = run.told.content("x")
    assert content.pop("expiredAt").endswith("Z")
    assert content["metadata"].pop("uid")
    assert content == {
        "metadata": {"name": "x", "resourceVersion": "7"},
        "sinceTime": "2h",
        "fileServer": server,
        "authentication": {"basicAuthentication": {"username": "u", "password": "p"}},
    }
    assert "password" not in repr(run.told.now["x"])


@pytest.mark.parametrize(
    ("auth", "expected"), [("APIKey", {"apiKey": "k"}), ("BearerToken", {"bearerToken": "t"})]
)
async def test_other_credentials(run: Run, auth: str, expected: dict[str, str]) -> None:
    await run.create("x", auth, nodes={})
    await run.asked("x")
    assert run.told.content("x")["authentication"] == expected


async def test_from_the_first_report_to_the_last(run: Run) -> None:
    await run.create("x", nodes={"nodeNames": ["a", "b"]})
    await run.asked("x")
    started = await run.says("x", "Started")
    run.report("x", "a", "c")
    await run.says("x", "BundleCollected")
    assert (await run.says("x", "Completed", "False"))["type"] == "Completed"
    run.report("x", "b", error="the disk is full")
    await run.says("x", "Completed")
    failure = await run.says("x", "CollectionFailure")
    assert failure["message"] == 'Failed Agent count: 1, "the disk is full":[b]'
    assert await run.says("x", "Started") == started, "its time is that of the start"
    await eventually(lambda: not run.told.now, "agents need not know of it any more", timeout=10)
    run.report("x", "b")  # nobody is interested


async def test_one_after_the_other(run: Run) -> None:
    await run.create("first", nodes={"nodeNames": ["a"]})
    await run.asked("first")
    await run.create("second", nodes={"nodeNames": ["b"]})
    await run.create("elsewhere", externalNodes={"namespace": "default"})
    assert await run.asked("elsewhere") == {"default/vm"}
    assert (await run.says("second", "Started", "False"))["reason"] == "Conflict"
    run.report("first", "a")
    assert await run.asked("second") == {"b"}
    await run.says("second", "Started")


async def test_a_collection_that_is_deleted_ends(run: Run, plane: ControlPlane) -> None:
    await run.create("x", nodes={})
    await run.asked("x")
    await plane.kube.delete(COLLECTIONS.path("x"))
    await eventually(lambda: not run.told.now, "agents are told", timeout=10)


async def test_it_begins_once_its_secret_is_there(run: Run, plane: ControlPlane) -> None:
    later = {"authType": "BasicAuthentication", "authSecret": {"name": "later", "namespace": "default"}}
    await run.create("x", nodes={}, authentication=later)
    assert "Secret default/later does not exist" in (await run.says("x", "Started", "False"))["message"]
    await plane.create(secret("later", username="u"))
    await eventually(
        lambda: _says(run, "has no key password"), "the key is missed", timeout=10, ignoring=API_ERRORS
    )
    await plane.create(secret("later", username="u", password="p"))
    await run.asked("x")
    await plane.kube.delete(SECRETS.path("later", "default"))


async def _says(run: Run, text: str) -> bool:
    return text in (await run.says("x", "Started", "False"))["message"]


async def test_it_ends_when_its_time_is_over(run: Run) -> None:
    await run.create("x", nodes={}, expirationMinutes=0)
    assert (await run.says("x", "Started", "False"))["reason"] == "Expired"
    await run.says("x", "Completed")
    assert not run.told.now


async def test_agents_that_are_silent_do_not_hold_it_up(run: Run) -> None:
    await run.create("x", nodes={"nodeNames": ["a", "b"]})
    await run.asked("x")
    run.report("x", "a")
    run.controller._active["x"].expires = 0.0
    run.report("x")
    await run.says("x", "Completed")
    assert "before the collection expired" in (await run.says("x", "CollectionFailure"))["message"]


async def test_the_next_controller_goes_on(plane: ControlPlane) -> None:
    async with controller(plane) as first:
        await first.create("a-new", nodes={"nodeNames": ["a"]})
        await first.asked("a-new")
        await first.says("a-new", "Started")
        await first.create("a-later", nodes={"nodeNames": ["b"]})
        await first.says("a-later", "Started", "False")
    async with controller(plane) as second:
        assert await second.asked("a-new") == {"a"}
        assert set(second.told.now) == {"a-new"}
        second.report("a-new", "a")
        assert await second.asked("a-later") == {"b"}
    for name in ("a-new", "a-later"):
        await plane.kube.delete(COLLECTIONS.path(name))


def unwritten(run: Run) -> list[Any]:
    """The statuses that a replica would write if it led now."""
    return [status for compute in run.controller.statuses._due.values() if (status := compute())]


async def test_who_leads_next_does_not_reopen_what_has_ended(run: Run, plane: ControlPlane) -> None:
    async with controller(plane, leads=False) as follower:
        await run.create("x", nodes={"nodeNames": ["a"]})
        await run.asked("x")
        await follower.asked("x")
        run.report("x", "a")  # the leader's status reaches the follower before the agent's word does
        await run.says("x", "Completed")
        await eventually(lambda: not follower.told.now, "the follower has heard of the end", timeout=10)
        assert not unwritten(follower)


async def test_a_collection_does_not_end_with_the_last_one_of_its_name(plane: ControlPlane) -> None:
    async with controller(plane, leads=False) as run:
        await run.create("x", nodes={"nodeNames": ["a"]})
        await run.asked("x")
        run.report("x", "a")
        await eventually(lambda: unwritten(run)[0].collected_nodes, "its end is due", timeout=10)
        again = await plane.json(COLLECTIONS.path("x"))
        again["metadata"]["uid"] = "another"
        # A new list does not tell of the deletion in between.
        run.controller._table.input.update(msgspec.json.encode(again))
        found = unwritten(run)
    await plane.kube.delete(COLLECTIONS.path("x"))
    assert not found

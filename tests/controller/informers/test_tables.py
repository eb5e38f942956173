"""What the rules know of the cluster, over a scripted API: lists, watches, resources that are not there."""

from __future__ import annotations

import asyncio
from typing import Any

import msgspec
import pytest

from apis.kubernetes.codec import Codec
from apis.kubernetes.meta import IdentityMeta
from apiserver.errors import StatusError
from client.reflector import Reflector
from client.resources import Resource
from client.rest import RestClient
from controller.core.informers.tables import Table
from controller.core.informers.watches import Watches
from tests.client.kubernetes_api import ScriptedApi, serving
from tests.support.waiting import eventually

THINGS = Resource("", "v1", "things")


class Thing(msgspec.Struct):
    metadata: IdentityMeta
    size: int = 0


def thing(name: str, version: int, size: int) -> dict[str, Any]:
    return {"metadata": {"name": name, "namespace": "a", "resourceVersion": str(version)}, "size": size}


class Sizes(Table[int]):
    def __init__(self) -> None:
        self.seen: list[tuple[str, int | None, int | None]] = []
        super().__init__(THINGS, "Thing", Thing, lambda thing: thing.size)

    def changed(self, key: tuple[str, str], old: int | None, new: int | None) -> None:
        self.seen.append((key[1], old, new))


def follow(table: Sizes, client: RestClient) -> Reflector:
    watches = Watches()
    watches.add(table)
    [reflector] = watches.reflectors(client).values()
    return reflector


async def test_a_table_follows_what_is_created_changed_and_deleted() -> None:
    api, table = ScriptedApi(), Sizes()
    api.objects = [thing("x", 1, 5), thing("y", 1, 6), {"metadata": {"name": "bad"}, "size": "large"}]
    watches = Watches()
    watches.add(table)
    with pytest.raises(StatusError) as caught:
        table.objects  # noqa: B018
    assert caught.value.code == 503
    async with serving(api) as client:
        [(name, reflector)] = watches.reflectors(client).items()
        assert name == "things"
        running = asyncio.create_task(reflector.run())
        await eventually(lambda: table.listed, "it is listed")
        assert dict(table.objects) == {("a", "x"): 5, ("a", "y"): 6}
        api.watch_scripts.put_nowait(
            [
                ("MODIFIED", thing("x", 2, 7)),
                ("DELETED", thing("y", 3, 6)),
                ("ADDED", thing("z", 4, 8)),
                30.0,
            ]
        )
        await eventually(lambda: ("a", "z") in table.objects, "the watch is read")
        assert dict(table.objects) == {("a", "x"): 7, ("a", "z"): 8}
        assert table.seen == [("x", None, 5), ("y", None, 6), ("x", 5, 7), ("y", 6, None), ("z", None, 8)]
        running.cancel()


async def test_a_resource_that_several_need_is_followed_once() -> None:
    api, watches, order = ScriptedApi(), Watches(), list[str]()
    api.objects = [thing("x", 1, 5)]
    tables = [watches.add(Sizes()), watches.add(Sizes())]
    watches.compute(THINGS, Codec("Thing", Thing), lambda key, value: order.append("computed"))
    watches.also(THINGS, lambda key, value: order.append(f"told of {value.size}"))
    watches.also(Resource("", "v1", "others"), lambda key, value: order.append("nobody computes with it"))
    async with serving(api) as client:
        [reflector] = watches.reflectors(client).values()
        running = asyncio.create_task(reflector.run())
        await eventually(lambda: watches.inputs["things"].listed, "it is listed")
        running.cancel()
    assert [dict(table.objects) for table in tables] == [{("a", "x"): 5}] * 2
    [operation] = watches.queue.operations
    watches.applications["things"](operation.key, operation.value)
    assert order == ["computed", "told of 5"]


async def test_a_resource_installed_later_is_empty_then_unavailable_then_listed() -> None:
    api, table = ScriptedApi(), Sizes()
    api.list_failures = [404] * 100
    api.list_body_gate = asyncio.Event()
    api.objects = [thing("x", 1, 5)]
    async with serving(api) as client:
        running = asyncio.create_task(follow(table, client).run())
        await eventually(lambda: table.listed, "the server has returned 404")
        assert dict(table.objects) == {}

        api.list_failures.clear()
        await eventually(lambda: not table.missing, "the list has started")
        with pytest.raises(StatusError) as caught:
            table.objects  # noqa: B018
        assert caught.value.code == 503

        api.list_body_gate.set()
        await eventually(lambda: table.listed, "the list is complete")
        assert dict(table.objects) == {("a", "x"): 5}
        running.cancel()


async def test_a_resource_that_goes_takes_its_objects_with_it() -> None:
    api, table = ScriptedApi(), Sizes()
    api.objects = [thing("x", 1, 5)]
    async with serving(api) as client:
        running = asyncio.create_task(follow(table, client).run())
        await eventually(lambda: table.listed, "it is listed")
        api.list_failures = [404] * 50
        api.watch_scripts.put_nowait(404)
        await eventually(lambda: not table.objects, "nothing is left")
        assert table.listed
        running.cancel()


async def test_while_it_cannot_be_read_nothing_is_claimed() -> None:
    api, table = ScriptedApi(), Sizes()
    api.list_failures = [403] * 100
    async with serving(api) as client:
        reflector = follow(table, client)
        running = asyncio.create_task(reflector.run())
        await eventually(lambda: reflector.lists > 1, "it was tried")
        assert not table.listed
        running.cancel()


@pytest.mark.parametrize("failure", [403, 429, 503, "cut off"])
async def test_a_resource_that_was_not_there_is_not_known_before_it_is_listed(failure: int | str) -> None:
    api, table = ScriptedApi(), Sizes()
    api.objects = [thing("x", 1, 5)]
    api.list_failures = [404, *[failure] * 100]
    async with serving(api) as client:
        reflector = follow(table, client)
        running = asyncio.create_task(reflector.run())
        await eventually(lambda: reflector.lists > 2, "it was tried")
        assert not table.listed, "who gives out addresses would take all of them for free"
        api.list_failures.clear()
        await eventually(lambda: table.listed, "it is listed")
        assert dict(table.objects) == {("a", "x"): 5}
        running.cancel()

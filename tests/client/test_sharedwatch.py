"""Several informers on one watch."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import msgspec
import pytest

from client.informer import Informer
from client.sharedwatch import SharedWatch
from tests.client.kubernetes_api import ScriptedApi, serving, thing
from tests.support.waiting import eventually


@pytest.fixture
def api() -> ScriptedApi:
    api = ScriptedApi()
    api.objects = [thing("x", 1) | {"size": 5, "color": "red"}]
    return api


@pytest.fixture
async def watch(api: ScriptedApi) -> AsyncIterator[SharedWatch]:
    async with serving(api) as client:
        watch = SharedWatch(client, "/api/v1/things")
        running = asyncio.create_task(watch.run())
        await client.get("/echo")
        assert not api.requests, "the watch opened without an informer"
        yield watch
        running.cancel()
        await asyncio.wait([running])


def add_informer(watch: SharedWatch, field: str) -> Informer[object]:
    informer = Informer("Thing", lambda raw: msgspec.json.decode(raw)[field])
    watch.add(informer)
    return informer


async def test_object_that_one_informer_rejects_reaches_the_others(
    api: ScriptedApi, watch: SharedWatch
) -> None:
    sizes, colors = add_informer(watch, "size"), add_informer(watch, "color")
    api.watch_scripts.put_nowait([("ADDED", thing("y", 2) | {"color": "blue"}), 600.0])
    await eventually(lambda: colors.objects == {"a/x": "red", "a/y": "blue"}, "the event arrives")
    assert sizes.objects == {"a/x": 5}
    assert ["watch" in request for request in api.requests] == [False, True]


async def test_informer_added_to_open_watch_receives_existing_objects(watch: SharedWatch) -> None:
    sizes = add_informer(watch, "size")
    await sizes.wait_synced()
    colors = add_informer(watch, "color")
    await colors.wait_synced()
    assert (sizes.objects, colors.objects) == ({"a/x": 5}, {"a/x": "red"})


async def test_removed_informer_receives_no_events(api: ScriptedApi, watch: SharedWatch) -> None:
    sizes, colors = add_informer(watch, "size"), add_informer(watch, "color")
    await colors.wait_synced()
    watch.remove(sizes)
    api.watch_scripts.put_nowait([("DELETED", thing("x", 2))])
    await eventually(lambda: not colors.objects, "the event arrives")
    assert sizes.objects == {"a/x": 5}

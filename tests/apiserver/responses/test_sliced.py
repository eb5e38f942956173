"""Long answers are the same as short ones, in every form."""

from __future__ import annotations

import asyncio
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from apis.controlplane.records import AppliedToGroupRecord, FixedMembers
from apis.record import Change, Media
from apiserver.endpoints import StoreEndpoint
from apiserver.responses import render
from apiserver.server import ApiServer
from controller.core.api.resources import ADDRESS_GROUPS, APPLIED_TO_GROUPS
from runtime import pace
from tests.apiserver.conftest import Serve, bare_server
from tests.apiserver.responses.test_incremental import STORE, members, record
from tests.support.waiting import eventually

PATH = "/apis/controlplane.antrea.io/v1beta2/addressgroups"
MANY = 8000  # their table is long enough for a thread
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"


def server_with(names: list[str], size: int = 0) -> ApiServer:
    server = bare_server()
    server.register(StoreEndpoint(ADDRESS_GROUPS, server.stores))
    server.stores.publish([Change(STORE, None, record(members(size), name)) for name in names])
    return server


async def test_a_large_group_in_every_form(serve: Serve) -> None:
    server = server_with(["g"], 600)
    session = await serve(server)
    whole = json.loads(record(members(600)).encode(Media.JSON, None, str(server.stores.version)))
    typed = {"kind": "AddressGroup", "apiVersion": ADDRESS_GROUPS.api_version, **whole}

    async def text(rest: str, accept: str = "application/json") -> str:
        async with session.get(PATH + rest, headers={"Accept": accept}) as response:
            return await response.text()

    assert await text("/g?pretty=true") == json.dumps(typed, indent=2)
    assert json.loads(await text("?pretty=true"))["items"] == [whole]
    assert yaml.safe_load(await text("/g", "application/yaml")) == typed
    for rest in ("/g?includeObject=Object", "?includeObject=Object"):
        assert json.loads(await text(rest, TABLE))["rows"][0]["object"] == typed
    assert json.loads(await text("", TABLE))["rows"][0]["object"]["metadata"] == whole["metadata"]


@pytest.mark.parametrize("accept", ["application/json", "application/yaml"])
async def test_large_and_small_groups_keep_their_order(serve: Serve, accept: str) -> None:
    sizes = {"a": 1, "b": 600, "c": 601, "d": 2, "e": 3, "f": 602}
    server = server_with([])
    server.stores.publish([Change(STORE, None, record(members(size), name)) for name, size in sizes.items()])
    async with (await serve(server)).get(PATH + "?pretty=true", headers={"Accept": accept}) as response:
        items = yaml.load(await response.text(), yaml.CSafeLoader)["items"]
    assert [(each["metadata"]["name"], len(each["groupMembers"])) for each in items] == list(sizes.items())


@pytest.mark.parametrize("size", [2, 600])
async def test_a_node_sees_its_own_members_in_every_form(serve: Serve, size: int) -> None:
    server = bare_server()
    server.register(StoreEndpoint(APPLIED_TO_GROUPS, server.stores))
    held = FixedMembers(members(size), ["n1"] + ["n2"] * (size - 1))
    group = AppliedToGroupRecord("g", frozenset(["n1", "n2"]), held)
    server.stores.publish([Change("appliedtogroups", None, group)])
    session = await serve(server)
    path = PATH.replace("addressgroups", "appliedtogroups") + "?fieldSelector=nodeName=n1"
    for query, accept, find in (
        ("", "application/json", lambda answer: answer["items"][0]),
        ("&pretty=1", "application/json", lambda answer: answer["items"][0]),
        ("", "application/yaml", lambda answer: answer["items"][0]),
        ("&includeObject=Object", TABLE, lambda answer: answer["rows"][0]["object"]),
        ("&includeObject=Object&watch=1", TABLE, lambda answer: answer["object"]["rows"][0]["object"]),
    ):
        async with session.get(path + query, headers={"Accept": accept}) as response:
            text = await (response.content.readline() if "watch" in query else response.read())
        assert [each["pod"]["name"] for each in find(yaml.safe_load(text))["groupMembers"]] == ["pod-0"]


async def test_the_watched_row_of_a_large_group_is_that_of_its_list(serve: Serve) -> None:
    server = server_with(["g"], 600)
    session = await serve(server)

    async def listed() -> object:
        async with session.get(PATH + "?includeObject=Object", headers={"Accept": TABLE}) as response:
            return (await response.json())["rows"]

    async with session.get(PATH + "?includeObject=Object&watch=1", headers={"Accept": TABLE}) as watch:
        first = json.loads(await watch.content.readline())
        assert (first["type"], first["object"]["rows"]) == ("ADDED", await listed())
        assert first["object"]["columnDefinitions"]
        server.stores.publish([Change(STORE, record(members(600)), record(members(700)))])
        second = json.loads(await watch.content.readline())
        assert (second["type"], second["object"]["rows"]) == ("MODIFIED", await listed())
        assert second["object"]["columnDefinitions"] is None
        server.stores.publish([Change(STORE, record(members(700)), None)])
        last = json.loads(await watch.content.readline())
        assert (last["type"], len(last["object"]["rows"][0]["object"]["groupMembers"])) == ("DELETED", 700)


async def test_the_columns_of_a_watched_table_come_with_its_first_row(serve: Serve) -> None:
    session = await serve(server_with(["g"]))
    query = "?watch=1&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
    async with session.get(PATH + query, headers={"Accept": TABLE}) as watch:
        events = [json.loads(await watch.content.readline()) for _ in range(2)]
    said = [(event["type"], bool(event["object"]["columnDefinitions"])) for event in events]
    assert said == [("ADDED", True), ("BOOKMARK", False)]


async def test_long_yaml_keeps_neither_short_yaml_nor_other_threads_waiting(
    serve: Serve, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = server_with(["short"], 1)
    server.stores.publish([Change(STORE, None, record(members(300), "long"))])
    session, write = await serve(server), render.text
    begun, may_end = threading.Event(), threading.Event()
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))

    def text(document, form):
        if "pod-299" in str(document):
            assert threading.current_thread() is not threading.main_thread()
            begun.set()
            may_end.wait()
        return write(document, form)

    async def get(rest: str) -> int:
        async with session.get(PATH + rest, headers={"Accept": "application/yaml"}) as response:
            await response.read()
            return response.status

    monkeypatch.setattr(render, "text", text)
    long = asyncio.gather(*map(get, ["/long", "", "/long", ""]))
    try:
        async with asyncio.timeout(60):
            await eventually(lambda: begun.is_set() or long.done())
            assert await get("/short") == await get("?fieldSelector=metadata.name=short") == 200
            assert await asyncio.to_thread(len, "free") == 4
    finally:
        may_end.set()
    assert await long == [200] * 4


@pytest.mark.parametrize(
    "client, accept, limit, expected",
    [
        ("kubectl/v1.34.4", TABLE, 500, MANY),
        ("kubectl/v1.34.4", TABLE, 499, 499),
        ("kubectl/v1.34.4", "application/json", 500, 500),
        ("dashboard/v7", TABLE, 500, 500),
    ],
)
async def test_only_the_default_table_of_kubectl_comes_whole(
    serve: Serve, client: str, accept: str, limit: int, expected: int
) -> None:
    names = [str(number) for number in range(MANY)]
    session = await serve(server_with(names))
    headers = {"User-Agent": client, "Accept": accept, "Accept-Encoding": "identity"}
    async with session.get(f"{PATH}?limit={limit}", headers=headers) as response:
        assert response.content_length == len(await response.read())
        answer = await response.json()
    objects = answer.get("items") or [row["object"] for row in answer["rows"]]
    assert [each["metadata"]["name"] for each in objects] == sorted(names)[:expected]
    assert ("continue" in answer["metadata"]) is (expected < len(names))


def test_what_is_sorted_in_steps_is_of_one_moment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pace, "SORTED_AT_ONCE", 2)
    held = server_with(list("ecadb")).stores
    parts = held.sorted_parts(STORE)
    assert next(parts) == []
    held.publish([Change(STORE, record([], "c"), None), Change(STORE, None, record([], "f"))])
    assert [key[1] for part in parts for key, _ in part] == list("abcde")
    for _ in range(2):
        assert [key[1] for part in held.sorted_parts(STORE) for key, _ in part] == list("abdef")

"""The reflector: what its handler is told, whatever happens to lists and watches."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import msgspec
import pytest

from apis.kubernetes.codec import Malformed
from apis.kubernetes.protobuf import PODS
from client.errors import ApiError, ConnectionFailed
from client.reflector import Reflector
from client.rest import RestClient
from client.watch import WatchFrame
from runtime import health
from runtime.loopclock import loop_time
from tests.client.kubernetes_api import ScriptedApi, nested, serving, thing
from tests.support.virtualtime import sleep_until

pytestmark = pytest.mark.usefixtures("virtual_time")


class State:
    """A handler that keeps what it is told, as the simplest informer."""

    def __init__(self) -> None:
        self.objects: dict[str, str] = {}
        self.told: list[str] = []
        self.changed = asyncio.Event()
        self._listing: dict[str, str] = {}

    def _note(self, text: str) -> None:
        self.told.append(text)
        self.changed.set()

    async def list_started(self) -> None:
        self._listing = {}
        self._note("list")

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        for item in items:
            metadata = msgspec.json.decode(item)["metadata"]
            self._listing[metadata["name"]] = metadata["resourceVersion"]
        self._note(f"page of {len(items)}")

    async def list_messages(self, part: bytes) -> None:
        things = list(PODS.objects(part))
        for each in things:
            assert not isinstance(each, Malformed)
            self._listing[each.metadata.name] = each.metadata.resource_version
        self._note(f"page of {len(things)} in protobuf")

    async def list_finished(self) -> None:
        self.objects = self._listing
        self._note("listed")

    async def events(self, events: Sequence[WatchFrame]) -> None:
        for event in events:
            metadata = msgspec.json.decode(event.object)["metadata"]
            if event.type == "DELETED":
                self.objects.pop(metadata["name"])
            else:
                self.objects[metadata["name"]] = metadata["resourceVersion"]
            self._note(f"{event.type} {metadata['name']}")

    async def until(self, text: str, count: int = 1) -> None:
        async with asyncio.timeout(60):
            while self.told.count(text) < count:
                self.changed.clear()
                await self.changed.wait()


@asynccontextmanager
async def following(api: ScriptedApi, **options: Any) -> AsyncIterator[tuple[State, Reflector]]:
    async with serving(api) as client, _running(client, **options) as pair:
        yield pair


@asynccontextmanager
async def _running(
    client: RestClient, *, protobuf: bool = False, **options: Any
) -> AsyncIterator[tuple[State, Reflector]]:
    state = State()
    reflector = Reflector(
        client,
        "/api/v1/things",
        state,
        take_messages=state.list_messages if protobuf else None,
        **options,
    )
    task = asyncio.create_task(reflector.run())
    try:
        yield state, reflector
    finally:
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled(), "only cancellation ends a reflector"


async def test_a_list_takes_what_the_server_has_at_hand_and_the_watch_starts_at_its_version() -> None:
    api = ScriptedApi()
    api.objects, api.version = [thing(f"t{n}", n) for n in range(5)], 9
    api.watch_scripts.put_nowait([("ADDED", thing("new", 10)), 5.0])
    async with following(api) as (state, reflector):
        await state.until("ADDED new")
        assert api.requests[0] == {"resourceVersion": "0"}
        assert set(state.objects) == {"t0", "t1", "t2", "t3", "t4", "new"}
        assert api.requests[-1]["resourceVersion"] == "9"
        assert reflector.synced


@pytest.mark.parametrize("wanted", [True, False])
@pytest.mark.parametrize("offered", [True, False])
async def test_lists_come_in_protobuf_where_one_side_offers_and_the_other_wants_it(
    wanted: bool, offered: bool
) -> None:
    api = ScriptedApi()
    api.protobuf = offered
    api.objects, api.version = [thing(f"t{n}", n) for n in range(3)], 9
    api.watch_scripts.put_nowait([("ADDED", thing("new", 10)), 5.0])
    async with following(api, protobuf=wanted) as (state, _):
        await state.until("ADDED new")
        form = " in protobuf" if wanted and offered else ""
        assert state.told == ["list", f"page of 3{form}", "listed", "ADDED new"]
        assert state.objects == {"t0": "0", "t1": "1", "t2": "2", "new": "10"}
        assert api.requests[-1]["resourceVersion"] == "9"


@pytest.mark.parametrize("protobuf", [False, True])
@pytest.mark.parametrize("failure", [410, 504, "cut off", b"no list"])
async def test_a_list_that_cannot_be_had_whole_comes_in_pages(
    failure: int | str | bytes, protobuf: bool
) -> None:
    api = ScriptedApi()
    api.protobuf = protobuf
    api.objects, api.version = [thing(f"t{n}", n) for n in range(5)], 9
    api.watch_scripts.put_nowait([("ADDED", thing("new", 10)), 5.0])
    api.list_failures = [failure]
    async with following(api, page_size=2, protobuf=protobuf) as (state, reflector):
        await state.until("ADDED new")
        assert [r.get("limit") for r in api.requests if "watch" not in r] == [None, "2", "2", "2"]
        form = " in protobuf" if protobuf else ""
        assert [text for text in state.told if "page" in text] == [f"page of {n}{form}" for n in (2, 2, 1)]
        assert set(state.objects) == {"t0", "t1", "t2", "t3", "t4", "new"}
        assert api.requests[-1]["resourceVersion"] == "9"
        assert reflector.synced


async def test_a_watch_that_ends_is_resumed_without_a_list() -> None:
    api = ScriptedApi()
    api.watch_scripts.put_nowait([("ADDED", thing("a", 5)), ("BOOKMARK", thing("", 7))])
    api.watch_scripts.put_nowait([("MODIFIED", thing("a", 8)), 5.0])
    async with following(api) as (state, reflector):
        await state.until("MODIFIED a")
        assert [r["resourceVersion"] for r in api.requests if "watch" in r] == ["1", "7"]
        assert reflector.lists == 1
        assert "BOOKMARK " not in state.told


async def test_410_leads_to_a_new_list_which_shows_what_has_gone() -> None:
    api = ScriptedApi()
    api.objects = [thing("stays", 1), thing("goes", 1)]
    gone = {"kind": "Status", "code": 410, "reason": "Expired", "message": "too old"}
    api.watch_scripts.put_nowait([0.05, ("ADDED", thing("x", 2)), ("ERROR", gone)])
    api.watch_scripts.put_nowait(410)  # also as an answer
    api.watch_scripts.put_nowait([5.0])
    async with following(api) as (state, reflector):
        await state.until("ADDED x")
        api.objects = [thing("stays", 1)]
        await state.until("listed", 3)
        assert set(state.objects) == {"stays"}
        assert reflector.lists == 3


async def test_a_new_list_is_not_older_than_what_was_seen() -> None:
    api = ScriptedApi()
    api.watch_scripts.put_nowait([("ADDED", thing("a", 5)), 0.05])
    api.watch_scripts.put_nowait(410)
    api.watch_scripts.put_nowait([5.0])
    async with following(api) as (state, _):
        await state.until("listed", 2)
        assert [r["resourceVersion"] for r in api.requests if "watch" not in r] == ["0", "5"]


async def test_failures_are_survived() -> None:
    api = ScriptedApi()
    api.list_failures = [500, 403, 503]
    api.watch_scripts.put_nowait([b"this is no JSON\n"])
    api.watch_scripts.put_nowait([b'{"type":"ADDED"', b',"object":{"metadata":{"name":"cut'])
    api.watch_scripts.put_nowait(500)
    api.watch_scripts.put_nowait([b'["a list"]\n'])
    api.watch_scripts.put_nowait([("ADDED", thing("after all", 3)), 5.0])
    async with following(api) as (state, reflector):
        await state.until("ADDED after all")
        assert reflector.lists == 4
        assert state.told.count("listed") == 1


async def test_an_event_may_come_in_pieces() -> None:
    api = ScriptedApi()
    line = b'{"type":"ADDED","object":{"metadata":{"name":"slow","namespace":"a","resourceVersion":"4"}}}\n'
    api.watch_scripts.put_nowait([part for byte in line for part in (bytes([byte]),)] + [5.0])
    async with following(api) as (state, reflector):
        await state.until("ADDED slow")
        assert state.objects == {"slow": "4"}
        assert reflector.version == "4"


async def test_watch_without_data_is_reopened_after_150_seconds() -> None:
    api = ScriptedApi()
    api.watch_scripts.put_nowait([("ADDED", thing("a", 5)), 3600.0])
    api.watch_scripts.put_nowait([("ADDED", thing("b", 6)), 5.0])
    async with following(api) as (state, reflector):
        await sleep_until(150)
        assert "b" not in state.objects
        await sleep_until(150.11)  # the first back-off is at most 0.1 s
        assert "ADDED b" in state.told
        assert reflector.lists == 1
        assert [r["resourceVersion"] for r in api.requests if "watch" in r] == ["1", "5"]


async def test_a_server_that_is_not_there_yet_is_waited_for() -> None:
    api = ScriptedApi()
    async with serving(api) as client:
        address = client.endpoint.url
    async with RestClient(client.endpoint) as unreachable, _running(unreachable) as (state, _):
        await state.until("list", 3)
        assert "listed" not in state.told
    assert address.startswith("http://127.0.0.1")


async def test_a_resource_that_may_be_installed_later_has_no_objects_until_then(
    caplog: pytest.LogCaptureFixture,
) -> None:
    api = ScriptedApi()
    api.list_failures = [404, 404, 404]
    api.objects = [thing("a", 1)]
    api.watch_scripts.put_nowait([5.0])
    with caplog.at_level("INFO", "client.reflector"):
        async with following(api, optional=True) as (state, reflector):
            await state.until("listed", 2)
    assert state.told == ["list", "list", "listed", "list", "list", "list", "page of 1", "listed"]
    assert state.objects == {"a": "1"}
    assert not reflector.missing
    assert [record.message for record in caplog.records if "does not have" in record.message] == [
        "The server does not have /api/v1/things; waiting for it to be installed"
    ]


async def test_what_was_known_stays_known_while_a_server_does_not_have_the_resource() -> None:
    api = ScriptedApi()
    api.objects = [thing("a", 1)]
    api.watch_scripts.put_nowait([("ADDED", thing("b", 5))])
    api.watch_scripts.put_nowait(404)
    api.watch_scripts.put_nowait([5.0])
    async with following(api, optional=True) as (state, _):
        await state.until("listed", 2)
        assert state.told == ["list", "page of 1", "listed", "ADDED b", "list", "page of 1", "listed"]


async def test_list_without_data_for_30_seconds_is_logged_and_repeated_in_pages(
    caplog: pytest.LogCaptureFixture,
) -> None:
    api = ScriptedApi()
    api.list_failures = [60.0]
    async with following(api) as (state, _):
        await sleep_until(30)
        assert "listed" not in state.told
        await sleep_until(30.11)
        assert "listed" in state.told
    assert [request for request in api.requests if "watch" not in request][-1] == {"limit": "500"}
    assert "Failed to list or watch /api/v1/things" in caplog.text


async def test_an_object_that_is_nested_too_deeply_for_python_holds_nothing_up() -> None:
    api = ScriptedApi()
    items = b",".join([nested(thing("a", 1), 5000), nested(thing("b", 1), 0)])
    api.list_failures = [b'{"metadata":{"resourceVersion":"1"},"items":[%s]}' % items]
    api.watch_scripts.put_nowait([b'{"type":"ADDED","object":%s}\n' % nested(thing("c", 2), 5000), 5.0])
    async with following(api) as (state, reflector):
        await state.until("ADDED c")
        assert state.objects == {"a": "1", "b": "1", "c": "2"}
        assert (reflector.lists, reflector.version) == (1, "2")


@pytest.mark.parametrize(("nodes", "limit"), [(3, 3), (5000, 10)])
async def test_reconnect_delay_doubles_up_to_a_limit_that_depends_on_cluster_size(
    nodes: int, limit: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempts: list[float] = []

    def refuse(*_: object, **__: object) -> None:
        attempts.append(loop_time())
        raise ConnectionFailed("refused") if len(attempts) <= 20 else EOFError

    monkeypatch.setattr("random.random", lambda: 0)
    async with serving(ScriptedApi()) as client:
        monkeypatch.setattr(client, "stream", refuse)
        client.cluster_size = lambda: nodes
        with pytest.raises(EOFError):
            await Reflector(client, "/api/v1/things", State()).run()
    delays = [later - earlier for earlier, later in itertools.pairwise(attempts)]
    assert delays == pytest.approx([min(limit, 0.1 * 2**n) for n in range(20)])


@pytest.mark.parametrize(("nodes", "limit"), [(3, 10), (5000, 100)])
async def test_large_cluster_polls_a_missing_resource_less_often(
    nodes: int, limit: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempts: list[float] = []

    def not_found(*_: object, **__: object) -> None:
        attempts.append(loop_time())
        raise ApiError.from_body(404, "Not Found", b"", "") if len(attempts) <= 20 else EOFError

    monkeypatch.setattr("random.random", lambda: 0)
    async with serving(ScriptedApi()) as client:
        monkeypatch.setattr(client, "stream", not_found)
        client.cluster_size = lambda: nodes
        with pytest.raises(EOFError):
            await Reflector(client, "/api/v1/things", State(), optional=True).run()
    delays = [later - earlier for earlier, later in itertools.pairwise(attempts)]
    assert delays == pytest.approx([min(limit, 0.1 * 2**n) for n in range(20)])


@pytest.mark.parametrize(
    ("status", "severity", "remedy"),
    [(403, "failure", "roles"), (404, "warning", "CRDs"), (500, "failure", "kube-apiserver")],
)
async def test_a_lasting_failure_is_a_finding_until_a_watch_opens(
    status: int, severity: str, remedy: str
) -> None:
    api = ScriptedApi()
    api.list_failures = [status] * 1000
    async with following(api):
        await sleep_until(health.LASTING - 1)
        assert health.findings() == []
        await sleep_until(health.LASTING + 5)
        [finding] = health.findings()
        assert "/api/v1/things" in finding.cause
        assert finding.severity == severity
        assert remedy in finding.remedy
        api.list_failures.clear()
        api.watch_scripts.put_nowait([100.0])  # no event arrives
        await sleep_until(health.LASTING + 20)
        assert health.findings() == []


async def test_the_finding_of_a_refused_watch_keeps_its_text() -> None:
    api = ScriptedApi()
    for _ in range(100):
        api.watch_scripts.put_nowait(429)
    async with following(api):
        await sleep_until(health.LASTING + 5)
        [finding] = health.findings()
        await sleep_until(2 * health.LASTING)
        assert health.findings() == [finding]


async def test_an_optional_resource_that_is_not_installed_is_no_finding() -> None:
    api = ScriptedApi()
    api.list_failures = [404] * 1000
    async with following(api, optional=True):
        await sleep_until(3 * health.LASTING)
        assert health.findings() == []

"""What becomes of a list and a watch, and who is told of it."""

from __future__ import annotations

import json
from typing import Any

import msgspec
import pytest

from client.informer import Index, Informer
from client.watch import WatchFrame
from tests.client.kubernetes_api import nested


class _Object(msgspec.Struct):
    text: str = ""


def read(raw: bytes | msgspec.Raw) -> str | None:
    text = msgspec.json.decode(raw, type=_Object).text
    if text == "bad":
        raise ValueError("it is bad")
    return text or None


def thing(name: str, text: Any = "", **metadata: str) -> msgspec.Raw:
    return msgspec.Raw(json.dumps({"metadata": {"name": name, **metadata}, "text": text}).encode())


async def listed(table: Informer[str], *items: msgspec.Raw) -> None:
    await table.list_started()
    await table.list_page(items)
    await table.list_finished()


async def test_a_table_follows_a_list_and_a_watch(caplog: pytest.LogCaptureFixture) -> None:
    told = []
    table = Informer("Thing", read)
    table.on_change(lambda: told.append(dict(table.objects)))

    await listed(table, thing("a", "1"), thing("b", "2"))
    await listed(table, thing("b", "2"), thing("a", "1"))
    await table.events([WatchFrame("MODIFIED", thing("a", "1"))])
    assert told == [{"a": "1", "b": "2"}]
    # What cannot be used is named and changes nothing.
    await table.events([WatchFrame("MODIFIED", thing("a", "bad"))])
    await listed(table, thing("a", 7), thing("c", "3"), msgspec.Raw(b"[]"))
    assert told[1:] == [{"a": "1", "c": "3"}]
    assert "Thing a cannot be used and is ignored: it is bad" in caplog.text
    await table.events([WatchFrame("DELETED", thing("a")), WatchFrame("DELETED", thing("unknown"))])
    assert told[2:] == [{"c": "3"}]


async def test_the_end_of_the_first_list_is_told_though_it_is_empty() -> None:
    told = []
    table = Informer("Thing", read)
    table.on_change(lambda: told.append(table.synced))
    part = table.part(lambda text: text)
    part.on_change(lambda: told.append(part.synced))
    for _ in range(2):
        await listed(table)
    assert told == [True, True]


async def test_each_object_that_changes_is_told_with_what_it_was() -> None:
    told: list[tuple[str, str | None, str | None]] = []
    table = Informer("Thing", read)
    table.on_object(lambda *change: told.append(change))
    await listed(table, thing("a", "1", namespace="n"), thing("b", "2"), thing("empty"))
    await table.events([WatchFrame("MODIFIED", thing("b", "3")), WatchFrame("MODIFIED", thing("b", "3"))])
    await listed(table, thing("b"))
    assert told == [
        ("n/a", None, "1"),
        ("b", None, "2"),
        ("b", "2", "3"),
        ("b", "3", None),
        ("n/a", "1", None),
    ]


async def test_who_reads_a_part_does_not_hear_of_the_rest() -> None:
    told = []
    table = Informer("Thing", read)
    part = table.part(lambda text: int(text) // 10 or None)
    part.on_change(lambda: told.append(dict(part.objects)))
    await listed(table, thing("a", "1"), thing("b", "20"))
    for name, text in (("a", "2"), ("b", "21"), ("c", "30"), ("b", "2"), ("c", "")):
        await table.events([WatchFrame("MODIFIED", thing(name, text))])
    assert told == [{"b": 2}, {"b": 2, "c": 3}, {"c": 3}, {}]


async def test_a_deleted_object_does_not_stand_in_for_a_successor_that_cannot_be_used() -> None:
    table = Informer("Thing", read)
    await listed(table, thing("a", "1", uid="first"), thing("b", "2", uid="same"))
    await listed(table, thing("a", "bad", uid="second"), thing("b", "bad", uid="same"))
    assert table.objects == {"b": "2"}


async def test_an_object_that_is_nested_too_deeply_for_python_comes_and_goes() -> None:
    table = Informer("Thing", read)
    deep = msgspec.Raw(nested({"metadata": {"name": "a"}, "text": "1"}, 5000))
    await listed(table, deep)
    assert table.objects == {"a": "1"}
    await table.events([WatchFrame("DELETED", deep)])
    assert table.objects == {}


async def test_late_listeners_and_views_receive_cached_objects() -> None:
    calls: list[object] = []
    informer = Informer("Thing", read)
    await listed(informer, thing("a", "1"))
    informer.on_object(lambda *change: calls.append(change))
    informer.on_change(lambda: calls.append("changed"))
    part = informer.part(int)
    part.on_change(lambda: calls.append(dict(part.objects)))
    index = Index(informer, len, calls.append)
    assert calls == [("a", None, "1"), "changed", {"a": 1}, 1]
    assert index[1] == ["1"]


async def test_index_moves_objects_between_groups_and_drops_empty_groups() -> None:
    changed: list[int] = []
    informer = Informer("Thing", read)
    index = Index(informer, lambda text: int(text) // 10 or None, changed.append)
    await listed(informer, thing("a", "10"), thing("b", "20"), thing("c", "3"))
    await informer.events([WatchFrame("MODIFIED", thing("a", "21")), WatchFrame("DELETED", thing("b"))])
    assert index.groups == {2: {"a": "21"}}
    assert changed == [1, 2, 1, 2, 2]


async def test_relist_reports_recreated_object_as_deleted_and_added() -> None:
    changes: list[object] = []
    informer = Informer("Thing", read)
    informer.on_object(lambda _, old, new: changes.append((old, new)))
    for uid in ("first", "first", "second"):
        await listed(informer, thing("a", "1", uid=uid))
    assert changes == [(None, "1"), ("1", None), (None, "1")]


async def test_malformed_object_is_recorded_until_corrected_or_gone() -> None:
    informer = Informer("Thing", read)
    await listed(informer, *(thing(name, "bad") for name in ("corrected", "deleted", "unlisted")))
    await informer.events(
        [WatchFrame("MODIFIED", thing("corrected")), WatchFrame("DELETED", thing("deleted"))]
    )
    assert informer.malformed == {"unlisted": "it is bad"}
    await listed(informer)
    assert informer.malformed == {}

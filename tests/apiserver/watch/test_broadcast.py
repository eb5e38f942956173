"""Streams that are alike and up to date are served together, and each still gets everything once and in
order: whenever others come and go, whenever one cannot take more, and wherever a turn ends."""

from __future__ import annotations

import asyncio
import re
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from apis.record import Change
from apiserver.storage.selection import Selection
from apiserver.stores import Stores
from apiserver.watch import broadcast as audience_module
from apiserver.watch.broadcast import WatcherGroup, chunk
from apiserver.watch.history import Entry
from apiserver.watch.watcher import Marker, Watcher
from runtime import pace
from tests.apiserver.watch.test_checker import Thing

LONG = 100  # the value of a thing whose text is too long to be sent in one go


class Turns:
    """Turns that a test takes one by one; it says how many looks at the clock each lasts."""

    def __init__(self) -> None:
        self.waiting: deque[Callable[[], None]] = deque()
        self.looks = 0

    def wake(self, call: Callable[[], None]) -> None:
        self.waiting.append(call)

    def due(self) -> bool:
        self.looks -= 1
        return self.looks < 0

    def take(self, looks: int) -> None:
        self.looks = looks
        if self.waiting:
            self.waiting.popleft()()


class Encoder:
    """Texts that say which change they are of."""

    alike = "all"

    def change(self, event: str, entry: Entry) -> bytes:
        thing: Any = entry.new or entry.old
        text = f"{event} {entry.version};".encode()
        return text * 2000 if thing.value == LONG else text

    def long_change(self, event: str, entry: Entry) -> None:
        return None

    def bookmark(self, version: int, annotated: bool) -> bytes:
        return f"BOOKMARK {version};".encode()

    def marker(self, marker: Marker) -> bytes:
        return f"MARKER {marker.name};".encode()


@dataclass(eq=False)
class Stream:
    """What apiserver.watch.stream.Sender does, without its coroutine: `run` is when that has its turn."""

    watcher: Watcher
    audience: WatcherGroup
    encoder: Any = field(default_factory=Encoder)
    takes: bool = True
    received: bytes = b""

    def send(self, data: bytes) -> bool:
        if self.takes:
            found = re.fullmatch(rb"([0-9a-f]+)\r\n(.*)\r\n", data)
            assert found is not None
            assert int(found[1], 16) == len(found[2])
            self.received += found[2]
        return self.takes

    def run(self) -> None:
        self.audience.leave(self.watcher)
        while (due := self.watcher.take()) is not None:
            event, what = due
            if isinstance(what, Entry):
                self.received += self.encoder.change(event, what)
            elif isinstance(what, Marker):
                self.received += self.encoder.marker(what)
            else:
                self.received += self.encoder.bookmark(what, False)
        self.audience.join(self.watcher, self.send)


steps = st.one_of(
    st.tuples(st.just("publish"), st.sampled_from([0, 1, 2, LONG])),
    st.tuples(st.just("mark"), st.integers(0, 9)),
    st.tuples(st.just("bookmark"), st.just(0)),
    st.tuples(st.just("turn"), st.integers(0, 3)),
    st.tuples(st.just("come"), st.just(0)),
    st.tuples(st.sampled_from(["go", "leave", "refuse", "take", "run"]), st.integers(0, 9)),
)


# Two streams, and a change that the first has and the second does not have yet.
TWO = [("come", 0), ("come", 0), ("publish", 1), ("turn", 0)]


@settings(max_examples=300, deadline=None)
@given(st.lists(steps, min_size=10, max_size=50))
@example([*TWO, ("leave", 1), ("turn", 3), ("run", 1)]).via("one leaves before its turn comes")
@example([*TWO, ("run", 1), ("publish", 2), ("turn", 3)]).via("one has taken all by itself meanwhile")
@example([*TWO, ("come", 0), ("publish", 2), ("turn", 3)]).via("one comes while others are served")
@example([*TWO, ("refuse", 1), ("publish", LONG), ("turn", 3)]).via("one cannot take it")
def test_every_stream_gets_everything_once_and_in_order(script: list[tuple[str, int]]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(audience_module, "_LOOK_AFTER", 1)
        stores = Stores()
        turns = Turns()
        patch.setattr(stores, "turns", turns)
        patch.setattr(stores.audiences, "_turns", turns)
        encoder: Any = Encoder()
        streams: dict[Stream, bytes] = {}  # with what each must have got in the end
        stores.publish([Change("groups", None, Thing("a", 0, {}, frozenset({"n1"})))])

        def expect(text: bytes) -> None:
            for each in streams:
                streams[each] += text

        for step, number in [*script, *[("take", each) for each in range(len(script))]]:
            chosen = list(streams)[number % len(streams)] if streams else None
            if step == "publish":
                stored = stores.get("groups", ("", "a"))
                assert stored is not None
                new = Thing("a", number, {}, frozenset({"n1"}))
                stores.publish([Change("groups", stored.record, new)])
                text = f"MODIFIED {stores.version};".encode()
                expect(text * 2000 if number == LONG else text)
            elif step == "mark":
                stores.mark("n1", "", str(number), "")
                expect(f"MARKER {number};".encode())
            elif step == "bookmark":
                stores.bookmark()
                expect(f"BOOKMARK {stores.version};".encode())
            elif step == "turn":
                turns.take(number)
            elif step == "come":
                watcher = Watcher(Selection(node="n1"), bookmarks=True, markers=True)
                stores.watch(["groups"], watcher.selection, None, watcher)
                found = stores.audiences.of(watcher, encoder)
                assert found is not None
                stream = Stream(watcher, found)
                streams[stream] = b""
                stream.run()
            elif chosen is not None:
                match step:
                    case "go":
                        chosen.audience.leave(chosen.watcher)
                        stores.unwatch(chosen.watcher)
                        del streams[chosen]
                    case "leave":
                        chosen.audience.leave(chosen.watcher)
                    case "run":
                        chosen.run()
                    case _:
                        chosen.takes = step == "take"
        while turns.waiting:
            turns.take(1)
        for stream, expected in streams.items():
            stream.run()
            # Bookmarks that follow each other are one.
            assert _settled(stream.received) == _settled(expected)
        assert len({id(stream.audience) for stream in streams}) <= 1
        assert stores.all_watchers() == {stream.watcher for stream in streams}


def _settled(text: bytes) -> list[bytes]:
    events = text.split(b";")
    return [
        event
        for event, after in zip(events, [*events[1:], b""], strict=True)
        if not (event.startswith(b"BOOKMARK") and after.startswith(b"BOOKMARK"))
    ]


@pytest.mark.parametrize(("changes", "is_held"), [(1, True), (16, True), (17, False)])
def test_a_few_events_wait_for_the_end_of_their_batch_even_without_a_checkpoint(
    monkeypatch, changes, is_held
):
    stores, turns, writes = Stores(), Turns(), []
    monkeypatch.setattr(stores.audiences, "_turns", turns)
    watcher = Watcher(Selection(node="n1"), markers=True, checkpoints=True)
    stores.watch(["groups"], watcher.selection, None, watcher)
    stores.audiences.of(watcher, Encoder()).join(watcher, lambda data: writes.append(data) or True)
    with stores.batch():
        stores.publish(
            Change("groups", None, Thing(str(n), 0, {}, frozenset({"n1"}))) for n in range(changes)
        )
        turns.take(1)
        assert len(writes) == (0 if is_held else 1)
    turns.take(1)
    assert [each.count(b"ADDED") for each in writes] == [changes]


def test_those_who_leave_together_do_so_one_by_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """With thousands of changes each, a thousand of them would hold everybody up for a second."""
    stores, turns, encoder = Stores(), Turns(), Encoder()
    monkeypatch.setattr(stores.audiences, "_turns", turns)
    for _ in range(5):
        watcher = Watcher(Selection())
        stores.watch(["groups"], watcher.selection, None, watcher)
        audience = stores.audiences.of(watcher, encoder)  # type: ignore[arg-type]
        assert audience is not None
        audience.join(watcher, lambda _: True)
    stores.publish([Change("groups", None, Thing("a", LONG, {}, frozenset()))])
    left = []
    while turns.waiting:
        turns.take(0)
        left.append(5 - len(audience.members))
    assert left == [1, 2, 3, 4, 5, 5]
    assert all(watcher.is_behind for watcher in stores.all_watchers())


def test_streams_are_alike_if_they_ask_for_the_same_in_the_same_form() -> None:
    stores = Stores()
    encoder: Any = Encoder()

    def audience(bookmarks: bool = False, **selection: Any) -> WatcherGroup | None:
        watcher = Watcher(Selection(**selection), bookmarks=bookmarks)
        stores.watch(["groups"], watcher.selection, None, watcher)
        return stores.audiences.of(watcher, encoder)

    first = audience()
    assert first is not None
    assert audience() is first
    assert audience(node="n1") is not first
    assert audience(name="a") is not first
    assert audience(bookmarks=True) is not first
    encoder.alike = None
    assert audience() is None


def test_a_resource_that_comes_back_is_heard_by_those_who_come_then(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also while those who heard the old one have not had their turn to leave."""
    stores, turns, encoder = Stores(), Turns(), Encoder()
    monkeypatch.setattr(stores.audiences, "_turns", turns)
    heard: list[bytes] = []

    def come() -> Watcher:
        watcher = Watcher(Selection())
        stores.watch(["groups"], watcher.selection, None, watcher)
        audience = stores.audiences.of(watcher, encoder)  # type: ignore[arg-type]
        assert audience is not None
        audience.join(watcher, lambda data: heard.append(data) is None)
        audiences.append(audience)
        return watcher

    audiences: list[WatcherGroup] = []
    old = come()
    stores.drop("groups")
    assert old.closed
    come()
    stores.publish([Change("groups", None, Thing("a", 1, {}, frozenset()))])
    turns.take(1)
    assert len(heard) == 1


async def test_a_fault_in_one_turn_is_not_the_end_of_all_streams() -> None:
    faults: list[object] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: faults.append(context["exception"]))

    def fail() -> None:
        raise OSError

    turns, woken = pace.WatchScheduler(), asyncio.Event()
    turns.wake(fail)
    turns.wake(woken.set)
    await asyncio.wait_for(woken.wait(), 60)
    assert [type(fault) for fault in faults] == [OSError]


def test_a_chunk_says_its_length() -> None:
    assert chunk(b"x" * 17) == b"11\r\n" + b"x" * 17 + b"\r\n"

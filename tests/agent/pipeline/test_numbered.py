"""Groups and meters: what is sent depends on what is wanted and on what is there, never on the way there."""

from __future__ import annotations

from typing import NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.datapath.pipeline.group_meter_state import Difference, GroupMeterState


class Thing(NamedTuple):
    number: int
    content: int = 0


def test_only_what_differs_is_sent() -> None:
    numbered: GroupMeterState[Thing] = GroupMeterState("thing")
    for number in (1, 2, 3):
        numbered.want("owner", Thing(number))
    numbered.found([Thing(1), Thing(2, content=7), Thing(4)])
    difference = numbered.take(may_end=True)
    assert sorted(difference.changed) == [Thing(2), Thing(3)]
    assert difference.ended == [4]
    numbered.sent(difference)
    assert numbered.take(may_end=True) == Difference([], [])
    numbered.want("owner", Thing(3, content=1))
    assert numbered.take(may_end=True) == Difference([Thing(3, content=1)], [])


def test_a_number_has_one_owner() -> None:
    numbered: GroupMeterState[Thing] = GroupMeterState("thing")
    numbered.want("one", Thing(1))
    with pytest.raises(ValueError, match="thing 1 belongs to one, another cannot have it too"):
        numbered.want("another", Thing(1))
    numbered.drop("one")
    numbered.want("another", Thing(1))
    assert numbered.owner(1) == "another"


NUMBERS = st.integers(1, 4)
CHANGES = st.one_of(
    st.tuples(st.just("want"), NUMBERS, st.integers(0, 2)),
    st.tuples(st.just("forget"), NUMBERS, st.just(0)),
    st.tuples(st.sampled_from(["sent", "refused", "some stay"]), st.just(0), st.just(0)),
)


@given(st.sets(NUMBERS), st.lists(CHANGES, max_size=30))
def test_in_the_end_what_is_wanted_is_there(before: set[int], changes: list[tuple[str, int, int]]) -> None:
    """Whatever was there, changed in between, failed or had to wait."""
    numbered: GroupMeterState[Thing] = GroupMeterState("thing")
    there = {number: Thing(number, content=9) for number in before}
    numbered.found(there.values())
    wanted: dict[int, Thing] = {}

    def send(*, may_end: bool = True, refused: bool = False) -> None:
        difference = numbered.take(may_end=may_end)
        if refused:
            numbered.not_sent(difference)
            return
        assert all(there.get(thing.number) != thing for thing in difference.changed)
        there.update((thing.number, thing) for thing in difference.changed)
        for number in difference.ended:
            del there[number]
        numbered.sent(difference)

    for what, number, content in changes:
        if what == "want":
            wanted[number] = Thing(number, content)
            numbered.want("owner", wanted[number])
        elif what == "forget":
            wanted.pop(number, None)
            numbered.forget(number)
        else:
            send(may_end=what != "some stay", refused=what == "refused")
    send()
    assert there == wanted == {number: there[number] for number in numbered.there}

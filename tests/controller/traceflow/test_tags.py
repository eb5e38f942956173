"""Tags are given out one by one, whatever comes and goes."""

from __future__ import annotations

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from apis.antrea.traceflows import TAGS
from controller.features.traceflow.tags import RESERVED, Tags

NAMES = st.sampled_from([f"t{number}" for number in range(len(TAGS) + 6)])


class Given(RuleBasedStateMachine):
    """The model is a queue: who has asked first has a tag first."""

    def __init__(self) -> None:
        super().__init__()
        self.tags = Tags()
        self.asked: list[str] = []

    @rule(name=NAMES)
    def ask(self, name: str) -> None:
        if name not in self.asked:
            self.asked.append(name)
        self.tags.take(name)
        for other in self.tags.next():  # as the controller does
            self.tags.take(other)

    @rule(name=NAMES)
    def end(self, name: str) -> None:
        if name in self.asked:
            self.asked.remove(name)
        self.tags.release(name)
        for other in self.tags.next():
            self.tags.take(other)

    @invariant()
    def the_first_ones_have_tags_of_their_own(self) -> None:
        held = {name: self.tags.of(name) for name in self.asked}
        first, waiting = self.asked[: len(TAGS)], self.asked[len(TAGS) :]
        assert {held[name] for name in first} <= set(TAGS)
        assert len({held[name] for name in first}) == len(first)
        assert [held[name] for name in waiting] == [0] * len(waiting)


TestGiven = Given.TestCase
TestGiven.settings = settings(max_examples=60, stateful_step_count=60, deadline=None)


def test_a_tag_that_is_given_back_rests_first() -> None:
    """A packet of the trace before may still be on its way."""
    tags = Tags()
    first = tags.take("a")
    tags.release("a")
    assert [tags.take(f"b{number}") for number in range(len(TAGS))][-1] == first


def test_what_objects_say_counts_once() -> None:
    tags = Tags()
    tags.restore("a", 7)
    tags.restore("b", 7)
    tags.restore("c", 8)  # is no tag
    assert [tags.of(name) for name in "abc"] == [7, 0, 0]
    assert tags.take("b") not in (0, 7)


def test_teams_together_cannot_take_the_reserved_tags() -> None:
    tags = Tags()
    taken = [tags.take(f"t{number}", f"team-{number}") for number in range(len(TAGS))]
    assert taken.count(0) == RESERVED
    assert all(tags.take(f"admin-{number}") for number in range(RESERVED))
    tags.release("admin-0")
    assert tags.next() == []
    tags.release("t0")
    assert tags.next() == [f"t{taken.index(0)}"]


def test_restored_tags_count_toward_the_limit_of_their_namespace() -> None:
    tags = Tags(per_namespace=1)
    tags.restore("a", 7, "shop")
    tags.restore("b", 11, "shop")
    assert [tags.take(name, "shop") for name in "abc"] == [7, 11, 0]

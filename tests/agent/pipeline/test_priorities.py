"""Rules of Antrea-native policies get OpenFlow priorities in their order, whoever comes when."""

from __future__ import annotations

import itertools
import math
import random
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.datapath.pipeline.priorities import (
    BASELINE,
    ESTABLISHED,
    RULES,
    Order,
    PrioritiesExhausted,
    RulePriorities,
)
from agent.net.model import Precedence
from tests.support.growth import grows_linearly

TABLE = "AntreaPolicyIngressRule"


@pytest.mark.parametrize(
    "place,expected",
    [
        ((250, 5, 0), 14500),
        ((250, 5, 1), 14499),
        ((250, 1.5, 0), 14850),
        ((100, 1, 0), 44980),
        ((50, 1, 3), 54977),
        ((253, 1, 0), 170),
        ((254, 1, 2), 168),
    ],
)
def test_where_there_is_room_the_figures_are_those_of_upstream(
    place: tuple[int, float, int], expected: int
) -> None:
    priorities = RulePriorities()
    priorities.set("r", TABLE, Precedence(*place))
    assert priorities.settle() == set()
    assert priorities.of("r") == expected


places = st.builds(
    Precedence,
    st.sampled_from([0, 50, 100, 250, 251]),
    st.one_of(st.integers(1, 10000).map(float), st.floats(1, 3), st.sampled_from([5.0, 5.5, 6.0])),
    st.integers(0, 30),
)


def in_order(order: Order, range_: object = RULES) -> bool:
    """Stronger places have higher priorities, all of them within the range."""
    by_place = sorted(order.items())
    figures = [priority for _, priority in by_place]
    assert all(range_.lowest <= figure <= range_.highest for figure in figures)  # type: ignore[attr-defined]
    return figures == sorted(set(figures), reverse=True)


@settings(max_examples=200, deadline=None)
@given(st.lists(st.lists(st.tuples(st.integers(0, 9), places), max_size=10), max_size=8))
def test_the_order_is_that_of_sorting(batches: list[list[tuple[int, Precedence]]]) -> None:
    """Given places that come and go, exactly those are named whose priority is another one afterwards."""
    order = Order(RULES)
    present: set[Precedence] = set()
    for batch in batches:
        for dice, place in batch:
            if place not in present:
                order.insert(place)
                present.add(place)
            elif dice < 5:
                order.remove(place)
                present.remove(place)
        before = {place: order[place] for place in present if place not in order.waiting}
        moved = order.make_room()
        now = dict(order.items())
        assert moved == {place: now[place] for place in present if now[place] != before.get(place)}
        assert now.keys() == present
        assert in_order(order)


def arrivals(kind: str, count: int) -> list[Precedence]:
    """Policies that squeeze between the priorities 5 and 6."""
    squeezed = [Precedence(250, 5 + (number + 1) / (count + 1), 0) for number in range(count)]
    if kind == "falling":
        squeezed.reverse()
    elif kind == "inwards":
        squeezed = [squeezed[i // 2 if i % 2 else -1 - i // 2] for i in range(count)]
    elif kind == "anyhow":
        random.Random(1).shuffle(squeezed)
    return squeezed


@pytest.mark.parametrize("together,moves_each", [(1, 30), (100, 12), (3000, 1.1)])
@pytest.mark.parametrize("kind", ["rising", "falling", "inwards", "anyhow"])
def test_thousands_of_policies_squeeze_between_two(kind: str, together: int, moves_each: float) -> None:
    """The more come at once, the fewer have to move for each."""
    order = Order(RULES)
    for number in range(1, 101):
        order.insert(Precedence(250, float(number), 0))
    arriving, moves = arrivals(kind, 3000), 0
    for start in range(0, 3000, together):
        for place in arriving[start : start + together]:
            order.insert(place)
        moves += len(order.make_room())
    assert in_order(order)
    assert moves < moves_each * 3000


@pytest.mark.parametrize("most", [1, 50])
def test_room_that_is_made_in_steps_is_the_same(most: int) -> None:
    chance = random.Random(1)
    at_once, in_steps = Order(RULES), Order(RULES)
    for number in chance.sample(range(3000), 3000):
        for order in (at_once, in_steps):
            order.insert(Precedence(250, number // 100 + number % 100 / 1000, 0))
    moved, steps = {}, 0
    while in_steps.crowded:
        moved |= in_steps.make_room(most)
        steps += 1
        assert len(in_steps) == 3000
    assert steps > 3
    assert moved.items() >= at_once.make_room().items()
    assert list(in_steps.items()) == list(at_once.items())


def test_a_table_that_is_spread_as_a_whole_is_told_in_steps() -> None:
    order = Order(RULES)
    for place in arrivals("anyhow", 40_000):
        order.insert(place)
    told = []
    while order.crowded:
        told.append(len(order.make_room(500)))
    assert max(told) <= 500
    assert sum(told) > 39_000
    assert in_order(order)


@settings(max_examples=200, deadline=None)
@given(st.lists(st.one_of(st.integers(0, 60), st.tuples(st.integers(1, 8))), min_size=30, max_size=200))
def test_rules_may_come_and_go_between_the_steps_of_a_move(
    tmp_path_factory: pytest.TempPathFactory, happenings: list[int | tuple[int]]
) -> None:
    """Whoever declares a rule when it is set and when it is named has the right priorities, and so has the
    next process."""
    path = tmp_path_factory.mktemp("moves") / "priorities"
    priorities = RulePriorities(path)
    declared: dict[str, int] = {}

    def place_of(rule: str) -> Precedence:
        return Precedence(253, 1 + int(rule) // 2 / 100, 0)  # two rules each, all with the same guess

    def declare(rules: Iterable[str]) -> None:
        declared.update({rule: priorities.of(rule) for rule in rules})

    for happening in happenings:
        if isinstance(happening, tuple):
            if not priorities.make_room(*happening):
                declare(priorities.settle(*happening))
        elif declared.pop(rule := str(happening), None):
            priorities.release(rule)
        else:
            priorities.set(rule, TABLE, place_of(rule))
            declare([rule])
    declare(priorities.settle())
    priorities.close()
    for one, other in itertools.product(declared, repeat=2):
        assert (declared[one] > declared[other]) == (place_of(one) < place_of(other))

    successor = RulePriorities(path)
    for rule in declared:
        successor.set(rule, TABLE, place_of(rule))
    assert {rule: successor.of(rule) for rule in declared} == declared


def test_a_place_that_moves_and_moves_back_is_named_to_who_has_looked_in_between() -> None:
    order = Order(RULES)

    def arrive(*numbers: int) -> None:
        for number in numbers:
            order.insert(Precedence(250, 5 + number / 1e5, 0))

    arrive(95, 7, 94, 21, 45, 29, 14, 73, 70, 96)
    order.make_room(1)
    arrive(36, 25, 5, 13, 2, 0, 3)
    declared = dict(order.items())
    while order.crowded:
        declared |= order.make_room(500)
    assert declared == dict(order.items())


def test_a_file_with_much_history_is_written_anew_with_what_holds(tmp_path: Path) -> None:
    path = tmp_path / "priorities"
    first = RulePriorities(path)
    first.set("old", TABLE, Precedence(250, 5.0, 0))
    first.close()
    second = RulePriorities(path)
    for number in range(2000):
        second.set("restless", TABLE, Precedence(100, 1.0, number))
    second.close()
    assert [line.split()[1:] for line in path.read_text().splitlines()] == [
        ["14500", TABLE, "250", "5.0", "0"],
        [str(second.of("restless")), TABLE, "100", "1.0", "1999"],
    ]


def test_what_many_policies_cost_grows_with_their_number() -> None:
    def prepare(size: int) -> Callable[[], object]:
        priorities = RulePriorities()

        def work() -> None:
            for number in range(size):
                priorities.set(f"r{number}", TABLE, Precedence(250, float(number), 0))
            priorities.settle()

        return work

    assert grows_linearly(prepare, 5000)


def test_all_priorities_of_a_table_can_be_used_and_no_more() -> None:
    order = Order(BASELINE)
    size = BASELINE.highest - BASELINE.lowest + 1
    for number in range(size):
        order.insert(Precedence(253, 1 + number / size, 0))
    order.make_room()
    assert in_order(order, BASELINE)
    with pytest.raises(
        PrioritiesExhausted,
        match="All 171 OpenFlow priorities are in use, and a rule of tier 253 and priority 9",
    ):
        order.insert(Precedence(253, 9.0, 0))


@pytest.mark.parametrize("absurd", [math.nan, math.inf])
def test_a_priority_that_is_no_number_spoils_no_order(absurd: float) -> None:
    order = Order(RULES)
    order.insert(Precedence(250, 5.0, 0))
    with pytest.raises((ValueError, OverflowError)):
        order.insert(Precedence(250, absurd, 0))
    order.insert(Precedence(250, 6.0, 0))
    assert in_order(order)
    assert len(order) == 2


def test_no_rule_comes_before_established_connections() -> None:
    order = Order(RULES)
    for number in range(500):
        order.insert(Precedence(0, 1 + number / 500, 0))
    order.make_room()
    assert max(priority for _, priority in order.items()) < ESTABLISHED


def test_rules_with_one_place_share_its_priority_until_the_last_has_gone() -> None:
    priorities = RulePriorities()
    place = Precedence(250, 5.0, 0)
    for rule in "ab":
        priorities.set(rule, TABLE, place)
    assert priorities.of("a") == priorities.of("b")
    priorities.release("a")
    assert priorities.of("b") == 14500
    priorities.release("b")
    with pytest.raises(KeyError):
        priorities.of("b")


def test_a_rule_takes_another_place_and_the_others_that_move_are_named() -> None:
    priorities = RulePriorities()
    for number in range(200):
        priorities.set(f"r{number}", TABLE, Precedence(250, 5 + number / 1000, 0))
    priorities.settle()
    figures = {f"r{number}": priorities.of(f"r{number}") for number in range(200)}
    priorities.set("r0", TABLE, Precedence(250, 5.0505, 0))
    others = figures.keys() - {"r0"}
    assert priorities.settle() - {"r0"} == {rule for rule in others if priorities.of(rule) != figures[rule]}


def test_after_a_restart_every_place_has_its_priority_whoever_comes_first(tmp_path: Path) -> None:
    path = tmp_path / "priorities"
    first = RulePriorities(path)
    assert not first.trusted, "nothing is known of a process before"
    rules = {f"r{number}": Precedence(250, 5 + number / 777, number % 3) for number in range(300)}
    for rule, place in rules.items():
        first.set(rule, TABLE, place)
    first.release("r7")
    first.settle()
    first.save()
    expected = {rule: first.of(rule) for rule in rules if rule != "r7"}
    second = RulePriorities(path)
    assert second.trusted
    for rule in reversed(expected):
        second.set(rule, TABLE, rules[rule])
    assert second.settle() == set()
    assert {rule: second.of(rule) for rule in expected} == expected
    second.release("r8")
    second.forget_unused()
    second.close()
    assert RulePriorities(path).trusted


@pytest.mark.parametrize(
    "damage",
    [
        lambda data: data[:-3],
        lambda data: data.replace(b"14500", b"14501"),
        lambda data: b"rubbish\n" + data,
    ],
)
def test_a_damaged_file_is_not_gone_by(tmp_path: Path, damage: object) -> None:
    path = tmp_path / "priorities"
    first = RulePriorities(path)
    first.set("a", TABLE, Precedence(250, 5.0, 0))
    first.close()
    path.write_bytes(damage(path.read_bytes()))  # type: ignore[operator]
    again = RulePriorities(path)
    assert not again.trusted
    again.set("b", TABLE, Precedence(250, 5.0, 0))
    assert again.of("b") == 14500
    again.close()
    assert RulePriorities(path).trusted


def test_rules_may_end_while_their_moves_are_written_down(tmp_path: Path) -> None:
    wanted = {f"r{at}": Precedence(250, 5 + at / 1e6, 0) for at in random.Random(1).sample(range(100), 100)}
    priorities = RulePriorities(tmp_path / "priorities")
    for name, place in wanted.items():
        priorities.set(name, TABLE, place)
    assert len(priorities.settle(10)) == 10
    for name in list(wanted)[::2]:
        priorities.release(name)
        del wanted[name]
    assert set() < priorities.settle() <= wanted.keys()
    priorities.save()

    successor = RulePriorities(tmp_path / "priorities")
    for name, place in wanted.items():
        successor.set(name, TABLE, place)
    assert successor.trusted
    assert list(map(successor.of, wanted)) == list(map(priorities.of, wanted))

"""OpenFlow priorities for the rules of Antrea-native policies.

Rules have an order (tier, policy, place in the policy), tables have numbers. Each distinct place in the order
gets a number of its own in its table: the one that Antrea v2.7 guesses from the place, so that an operator
finds familiar figures, or where that is taken one nearby. When others have left no room, some of them move
before the next commit: as few as possible, but so many that the next ones find room again.

The numbers are remembered on disk, because where a rule stands depends on who came before. Here nothing is
installed: whoever moves a rule declares all its flows anew, and the next commit brings them over in one
bundle.
"""

from __future__ import annotations

import bisect
import itertools
import math
from collections.abc import Iterable, Iterator, Set
from pathlib import Path

import msgspec

from agent.model import Precedence
from agent.pipeline.journal import Journal

ESTABLISHED = 64990  # connections that policies no longer decide on; above the rules
_WIDE_TIER = 250  # Antrea's default tier, in which a guess leaves more room between policies
_NONE = 0  # in place of a priority


class NoRoom(ValueError):
    """A table has fewer priorities than there are places in the order."""


class Range(msgspec.Struct, frozen=True):
    """The priorities that the rules of a table may have."""

    lowest: int
    highest: int
    baseline: bool = False

    def guess(self, place: Precedence) -> int:
        """Upstream's first choice for a place; perhaps beyond the range."""
        if self.baseline:
            return self.highest - int(10 * place.policy) - place.rule
        step = 100 if place.tier == _WIDE_TIER else 20
        return 65000 - 200 * place.tier - int(step * place.policy) - place.rule


RULES = Range(100, ESTABLISHED - 1)
BASELINE = Range(10, 180, baseline=True)  # below the isolation by Kubernetes policies


class Order:
    """The places in use in one table, strongest first, and their priorities.

    A new place that finds no room beside its neighbours *waits*, with the lowest priority of the table, until
    `make_room` seats all that wait at once: thousands that arrive together move the others only once.
    """

    def __init__(self, range_: Range) -> None:
        self._range = range_
        self._places: list[Precedence] = []
        self._priorities: list[int] = []  # descending, but for _NONE
        self.waiting: dict[Precedence, None] = {}
        # Of the places that were last spread: those that `make_room` has yet to look at, each with its
        # priority before and after; and those that were removed since.
        self._spread: Iterator[tuple[Precedence, int, int]] | None = None
        self._removed: set[Precedence] = set()

    def __len__(self) -> int:
        return len(self._places)

    def __getitem__(self, place: Precedence) -> int:
        return self._priorities[self._index(place)] or self._range.lowest

    def items(self) -> Iterable[tuple[Precedence, int]]:
        """Without those that wait."""
        return (each for each in zip(self._places, self._priorities, strict=True) if each[1] != _NONE)

    @property
    def crowded(self) -> bool:
        """Whether `make_room` has something to do."""
        return bool(self.waiting) or self._spread is not None

    def insert(self, place: Precedence) -> None:
        """Gives a new place its priority, or lets it wait. Raises NoRoom."""
        guess = self._range.guess(place)
        size = self._range.highest - self._range.lowest + 1
        if len(self) >= size:
            raise NoRoom(
                f"All {size} OpenFlow priorities are in use, and a rule of tier {place.tier} and priority "
                f"{place.policy:g} needs another: give policies of these tiers fewer different priorities."
            )
        index = bisect.bisect_left(self._places, place)
        above, below = self._limits(index, index)
        has_room = _NONE not in (above, below) and above - below > 1
        self._places.insert(index, place)
        self._priorities.insert(index, _choose(guess, above, below) if has_room else _NONE)
        if not has_room:
            self.waiting[place] = None

    def remove(self, place: Precedence) -> None:
        index = self._index(place)
        del self._places[index], self._priorities[index]
        self.waiting.pop(place, None)
        if self._spread is not None:
            self._removed.add(place)

    def restore(self, known: dict[Precedence, int]) -> bool:
        """Takes up what was remembered. Says whether it makes an order; else nothing is taken."""
        places = sorted(known)
        priorities = [known[place] for place in places]
        limits = [self._range.highest + 1, *priorities, self._range.lowest - 1]
        if any(one <= other for one, other in itertools.pairwise(limits)):
            return False
        self._places, self._priorities = places, priorities
        return True

    def make_room(self, most: float = math.inf) -> dict[Precedence, int]:
        """Seats those that wait, until about ``most`` places were looked at. Returns their priorities, and
        those of others that have changed."""
        before: dict[Precedence, int] = {}
        after: dict[Precedence, int] = {}
        # Between two calls rules are declared with the priorities of an unfinished spread. A call ends with
        # that spread: a second one could move a place back, which would count as no move.
        goes_on = self._spread is not None
        while self.crowded and most > 0:
            if self._spread is None:
                self._spread = self._spread_around(self._index(self.waiting.popitem()[0]))
            for place, old, new in self._spread:
                if place not in self._removed:
                    self.waiting.pop(place, None)
                    before.setdefault(place, old)
                    after[place] = new
                if (most := most - 1) <= 0:
                    break
            else:
                self._spread = None
                self._removed.clear()
                if goes_on:
                    break
        return {place: priority for place, priority in after.items() if before[place] != priority}

    def _spread_around(self, index: int) -> Iterator[tuple[Precedence, int, int]]:
        """Gives even distances to the surroundings of a place that waits. Only numbers are touched here, so
        that a whole table takes a few milliseconds."""
        first, last = self._surroundings(index)
        above, below = self._limits(first, last)
        free, twice = above - below - 1, 2 * (last - first)
        old = self._priorities[first:last]
        new = self._priorities[first:last] = [above - 1 - odd * free // twice for odd in range(1, twice, 2)]
        return zip(self._places[first:last], old, new, strict=True)

    def _surroundings(self, index: int) -> tuple[int, int]:
        """Whom to spread, so that a place that waits finds room: those from one index up to another.

        The wider the surroundings, the emptier they have to be: so the room that is made lasts, and many that
        arrive at one point, one after the other, move few others each.
        """
        size = self._range.highest - self._range.lowest + 1
        count = len(self._places)
        first, last = self._with_waiting(index, index)
        more, taken = 1, 0  # on each side
        while True:
            first, last = self._with_waiting(max(0, first - more), min(count, last + more))
            above, below = self._limits(first, last)
            full = 1 - 0.5 * math.log2(last - first) / math.log2(size)
            if last - first <= (above - below - 1) * full or last - first == count:
                return first, last
            more = taken = taken + more

    def _with_waiting(self, first: int, last: int) -> tuple[int, int]:
        """Widened until those next to them have priorities."""
        priorities, count = self._priorities, len(self._priorities)
        while first and priorities[first - 1] == _NONE:
            first -= 1
        while last < count and priorities[last] == _NONE:
            last += 1
        return first, last

    def _limits(self, first: int, last: int) -> tuple[int, int]:
        """The priorities next to those of the places from one index up to another."""
        above = self._priorities[first - 1] if first else self._range.highest + 1
        below = self._priorities[last] if last < len(self._places) else self._range.lowest - 1
        return above, below

    def _index(self, place: Precedence) -> int:
        index = bisect.bisect_left(self._places, place)
        if index == len(self._places) or self._places[index] != place:
            raise KeyError(place)
        return index


def _choose(guess: int, above: int, below: int) -> int:
    """A priority between two others: the guess, or else close to the side on which the guess lies, with a
    little room for those that come between."""
    if below < guess < above:
        return guess
    room = min(5, (above - below - 1) // 2)
    return above - 1 - room if guess >= above else below + 1 + room


class RulePriorities:
    """Which rule stands where, over all tables. ``path`` None remembers nothing."""

    def __init__(self, path: Path | None = None) -> None:
        self._orders: dict[str, Order] = {}
        self._held: dict[str, tuple[str, Precedence]] = {}  # rule → table and place
        self._rules: dict[
            tuple[str, Precedence], set[str]
        ] = {}  # empty: remembered, not used since the start
        self._crowded: set[str] = set()  # tables in which places wait
        self._moved: dict[str, dict[Precedence, int]] = {}  # by table; not in the journal yet
        self._journal = Journal(path, "priorities of rules")
        self._load()

    @property
    def trusted(self) -> bool:
        """All that the last process used is known."""
        return self._journal.trusted

    def of(self, rule_id: str) -> int:
        """The OpenFlow priority of a rule that has a place."""
        table, place = self._held[rule_id]
        return self._orders[table][place]

    def set(self, rule_id: str, table: str, place: Precedence) -> None:
        """The rule stands there from now on. Its priority, and those of others, may change with `settle`.

        Raises NoRoom, and then the rule stays where it was.
        """
        held = (table, place)
        if self._held.get(rule_id) == held:
            return
        if held not in self._rules:
            order = self._orders.setdefault(table, Order(BASELINE if place.is_baseline else RULES))
            order.insert(place)
            self._rules[held] = set()
            if place in order.waiting:
                self._crowded.add(table)
            else:
                self._note(held, order[place])
        self.release(rule_id)
        self._held[rule_id] = held
        self._rules[held].add(rule_id)

    def make_room(self, most: float = math.inf) -> bool:
        """A step of what `settle` begins with, for about ``most`` places. Says whether there was one."""
        if not self._crowded:
            return False
        table = self._crowded.pop()
        order = self._orders[table]
        self._moved.setdefault(table, {}).update(order.make_room(most))
        if order.crowded:
            self._crowded.add(table)
        return True

    def settle(self, most: float = math.inf) -> Set[str]:
        """Makes room where places wait for it. Returns the rules whose priority has changed, about ``most``
        at a time. Call it until it has returned all before flows with new priorities are sent."""
        while self.make_room():
            pass
        rules: set[str] = set()
        for table, moved in self._moved.items():
            while moved and len(rules) < most:
                place, priority = moved.popitem()
                self._note((table, place), priority)
                rules |= self._rules[table, place]
        return rules

    def release(self, rule_id: str) -> None:
        """The rule is gone. A place is forgotten with its last rule."""
        held = self._held.pop(rule_id, None)
        if held is not None:
            self._rules[held].remove(rule_id)
            if not self._rules[held]:
                self._forget(*held)

    def forget_unused(self) -> None:
        """Gives up remembered places that no rule has taken: once the rules of this start are known."""
        for held in [held for held, rules in self._rules.items() if not rules]:
            self._forget(*held)

    def save(self) -> None:
        """Writes what has changed. Call it before flows with new priorities are sent."""
        self._journal.save()

    def close(self) -> None:
        self._journal.close()

    def _note(self, held: tuple[str, Precedence], priority: int) -> None:
        self._journal.note(held, f"{priority} {_words(*held)}")

    def _forget(self, table: str, place: Precedence) -> None:
        del self._rules[table, place]
        self._moved.get(table, {}).pop(place, None)
        self._journal.end((table, place), f"- {_words(table, place)}")
        self._orders[table].remove(place)

    def _load(self) -> None:
        known: dict[str, dict[Precedence, int]] = {}
        self._journal.load(lambda change: _replay(change, known))
        for table, priorities in known.items():
            baseline = {place.is_baseline for place in priorities}
            order = Order(BASELINE if True in baseline else RULES)
            if len(baseline) > 1 or not order.restore(priorities):
                self._journal.trusted = False
            elif priorities:
                self._orders[table] = order
        if not self.trusted:
            self._orders.clear()  # half of an order is none
            self._journal.begin(empty=True)
        self._rules.update(
            ((table, place), set()) for table, order in self._orders.items() for place, _ in order.items()
        )


def _words(table: str, place: Precedence) -> str:
    return f"{table} {place.tier} {place.policy!r} {place.rule}"


def _replay(change: str, known: dict[str, dict[Precedence, int]]) -> tuple[tuple[str, Precedence], bool]:
    """One change of the journal. Raises ValueError and KeyError."""
    priority, table, tier, policy, rule = change.split(" ")
    place = Precedence(int(tier), float(policy), int(rule))
    if priority == "-":
        del known[table][place]
    else:
        known.setdefault(table, {})[place] = int(priority)
    return (table, place), priority != "-"

"""Assign OpenFlow priorities to the rules of Antrea-native policies.

Each distinct precedence (tier, policy priority, rule index), called a *place*, gets its own priority in its
table. The first choice is the value that Antrea v2.7 computes, so that operators see familiar numbers;
otherwise a nearby one is used. If there is no gap, neighbors move before the next commit: as few as possible,
but enough to leave room for later insertions.

Assignments depend on arrival order, so they are persisted. This module installs nothing: the caller
redeclares the flows of moved rules, and the next commit sends them in one bundle.
"""

from __future__ import annotations

import bisect
import itertools
import math
from collections.abc import Iterable, Iterator, Set
from pathlib import Path

import msgspec

from agent.datapath.pipeline.journal import Journal
from agent.net.model import Precedence

ESTABLISHED = 64990  # for established connections, which bypass all rules
_WIDE_TIER = 250  # Antrea's default tier, in which a guess leaves more room between policies
_NONE = 0  # no priority assigned yet


class PrioritiesExhausted(ValueError):
    """A table has run out of OpenFlow priorities."""


class Range(msgspec.Struct, frozen=True):
    """The priorities that the rules of a table may have."""

    lowest: int
    highest: int
    baseline: bool = False

    @property
    def size(self) -> int:
        return self.highest - self.lowest + 1

    def guess(self, place: Precedence) -> int:
        """Return upstream's initial priority for a precedence. It may be outside the range."""
        if self.baseline:
            return self.highest - int(10 * place.policy) - place.rule
        step = 100 if place.tier == _WIDE_TIER else 20
        return 65000 - 200 * place.tier - int(step * place.policy) - place.rule


RULES = Range(100, ESTABLISHED - 1)
BASELINE = Range(10, 180, baseline=True)  # below the isolation by Kubernetes policies


class Order:
    """One table's precedences (places) in evaluation order, with their OpenFlow priorities.

    A new place with no free priority between its neighbors is *waiting*, and reports the table's lowest
    priority. `make_room` assigns all waiting places together, so a burst of thousands moves others only once.
    """

    def __init__(self, range_: Range) -> None:
        self._range = range_
        self._places: list[Precedence] = []
        self._priorities: list[int] = []  # descending, except for _NONE
        self.waiting: dict[Precedence, None] = {}
        # From the last redistribution: the (place, old priority, new priority) entries that `make_room` has
        # not yet processed, and the places removed since.
        self._spread: Iterator[tuple[Precedence, int, int]] | None = None
        self._removed: set[Precedence] = set()

    def __len__(self) -> int:
        return len(self._places)

    def __getitem__(self, place: Precedence) -> int:
        return self._priorities[self._index(place)] or self._range.lowest

    def items(self) -> Iterable[tuple[Precedence, int]]:
        """Return (rule precedence, OpenFlow priority) for each precedence that has been assigned one."""
        return (each for each in zip(self._places, self._priorities, strict=True) if each[1] != _NONE)

    @property
    def crowded(self) -> bool:
        """Whether some rule precedences still need `make_room` to assign them an OpenFlow priority."""
        return bool(self.waiting) or self._spread is not None

    def insert(self, place: Precedence) -> None:
        """Assign an OpenFlow priority to a new rule precedence, or queue it if its neighbors leave no gap.

        Raises PrioritiesExhausted.
        """
        guess = self._range.guess(place)
        size = self._range.size
        if len(self) >= size:
            raise PrioritiesExhausted(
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
        """Load persisted priorities. Return False, loading nothing, if they are out of order or range."""
        places = sorted(known)
        priorities = [known[place] for place in places]
        limits = [self._range.highest + 1, *priorities, self._range.lowest - 1]
        if any(one <= other for one, other in itertools.pairwise(limits)):
            return False
        self._places, self._priorities = places, priorities
        return True

    def make_room(self, most: float = math.inf) -> dict[Precedence, int]:
        """Shift priorities to fit the rule precedences that have none yet, about ``most`` entries per call.

        Return all new and changed priorities.
        """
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
        """Spread out the priorities around an entry that has none yet. A whole table takes milliseconds."""
        first, last = self._surroundings(index)
        above, below = self._limits(first, last)
        free, twice = above - below - 1, 2 * (last - first)
        old = self._priorities[first:last]
        new = self._priorities[first:last] = [above - 1 - odd * free // twice for odd in range(1, twice, 2)]
        return zip(self._places[first:last], old, new, strict=True)

    def _surroundings(self, index: int) -> tuple[int, int]:
        """Return the index range whose priorities must be spread out to fit the entry at ``index``.

        Wider ranges must be sparser. The gaps then last, and repeated insertions at one point move few
        entries.
        """
        size = self._range.size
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
        """Widen an index range to include the adjacent entries that have no priority yet."""
        priorities, count = self._priorities, len(self._priorities)
        while first and priorities[first - 1] == _NONE:
            first -= 1
        while last < count and priorities[last] == _NONE:
            last += 1
        return first, last

    def _limits(self, first: int, last: int) -> tuple[int, int]:
        """Return the priorities just above and just below an index range."""
        above = self._priorities[first - 1] if first else self._range.highest + 1
        below = self._priorities[last] if last < len(self._places) else self._range.lowest - 1
        return above, below

    def _index(self, place: Precedence) -> int:
        index = bisect.bisect_left(self._places, place)
        if index == len(self._places) or self._places[index] != place:
            raise KeyError(place)
        return index


def _choose(guess: int, above: int, below: int) -> int:
    """Return ``guess`` if it lies between the bounds; else a value near the closer one, leaving a
    small gap.
    """
    if below < guess < above:
        return guess
    room = min(5, (above - below - 1) // 2)
    return above - 1 - room if guess >= above else below + 1 + room


class RulePriorities:
    """Maps rules to OpenFlow priorities in all tables. ``path`` None disables persistence."""

    def __init__(self, path: Path | None = None) -> None:
        self._orders: dict[str, Order] = {}
        self._held: dict[str, tuple[str, Precedence]] = {}  # rule → table and place
        self._rules: dict[
            tuple[str, Precedence], set[str]
        ] = {}  # empty: loaded from the journal and not yet used
        self._crowded: set[str] = set()  # tables in which places wait
        self._moved: dict[str, dict[Precedence, int]] = {}  # by table; not in the journal yet
        self._journal = Journal(path, "priorities of rules")
        self._load()

    @property
    def trusted(self) -> bool:
        """Whether all assignments of the previous process were recovered."""
        return self._journal.trusted

    def of(self, rule_id: str) -> int:
        """Return the OpenFlow priority of a rule that has been ``set``."""
        table, place = self._held[rule_id]
        return self._orders[table][place]

    def place(self, rule_id: str) -> Precedence | None:
        """Return the precedence (tier, policy priority, rule index) whose OpenFlow priority a rule uses."""
        held = self._held.get(rule_id)
        return held[1] if held is not None else None

    def used(self, table: str) -> int:
        return len(self._orders.get(table, ()))

    def set(self, rule_id: str, table: str, place: Precedence) -> None:
        """Set a rule's table and precedence. `settle` may then change its priority and those of others.

        Raises PrioritiesExhausted, leaving the rule unchanged.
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
        """Shift about ``most`` priorities in one table to fit new rules. Return False if no table
        needs it.
        """
        if not self._crowded:
            return False
        table = self._crowded.pop()
        order = self._orders[table]
        self._moved.setdefault(table, {}).update(order.make_room(most))
        if order.crowded:
            self._crowded.add(table)
        return True

    def settle(self, most: float = math.inf) -> Set[str]:
        """Assign all pending priorities, and return about ``most`` of the rules whose priority changed. Call
        it until it returns none before sending flows.
        """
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
        """Remove a rule, and free its priority if no other rule uses it."""
        held = self._held.pop(rule_id, None)
        if held is not None:
            self._rules[held].remove(rule_id)
            if not self._rules[held]:
                self._forget(*held)

    def forget_unused(self) -> None:
        """Free persisted priorities that no rule has claimed. Call this after the initial sync."""
        for held in [held for held, rules in self._rules.items() if not rules]:
            self._forget(*held)

    def save(self) -> None:
        """Persist the changed assignments. Call it before sending flows that use new priorities."""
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
            self._orders.clear()  # a partial order is unusable
            self._journal.begin(empty=True)
        self._rules.update(
            ((table, place), set()) for table, order in self._orders.items() for place, _ in order.items()
        )


def _words(table: str, place: Precedence) -> str:
    return f"{table} {place.tier} {place.policy!r} {place.rule}"


def _replay(change: str, known: dict[str, dict[Precedence, int]]) -> tuple[tuple[str, Precedence], bool]:
    """Apply a journal record; return its key and whether that is live. Raises ValueError, KeyError."""
    priority, table, tier, policy, rule = change.split(" ")
    place = Precedence(int(tier), float(policy), int(rule))
    if priority == "-":
        del known[table][place]
    else:
        known.setdefault(table, {})[place] = int(priority)
    return (table, place), priority != "-"

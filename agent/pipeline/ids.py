"""Conjunction ids that outlive the process, under the rule that each of them stands for.

After a restart a rule finds its id again, so its flows are the same as before and none needs to be sent, and
the ids in the ct labels of living connections keep their meaning (see agent.pipeline.journal).
"""

from __future__ import annotations

import collections
from collections.abc import Iterable
from pathlib import Path

from agent.pipeline.journal import Journal

FIRST = 2  # 1 is kept for the interception of DNS answers, as upstream does
LAST = 0xFFFFFFFF


class ConjunctionIds:
    """Ids by rule. ``path`` None keeps them in memory only. Other numbers can be kept in the same way."""

    subject = "conjunction ids"
    numbers = range(FIRST, LAST + 1)
    # So many stay free before one is used again: statistics remember what an id has counted, and connections
    # that outlive their rule still carry its id.
    resting = 10_000

    def __init__(self, path: Path | None) -> None:
        self._ids: dict[str, int] = {}
        self._free: collections.deque[int] = collections.deque()  # the longest unused first
        self._next = self.numbers.start
        self._journal = Journal(path, self.subject)
        self._load()

    def __len__(self) -> int:
        return len(self._ids)

    def __contains__(self, rule_id: str) -> bool:
        return rule_id in self._ids

    @property
    def trusted(self) -> bool:
        """All that the last process used is known."""
        return self._journal.trusted

    def get(self, rule_id: str) -> int:
        """The rule's id; a new one if it has none."""
        number = self._ids.get(rule_id)
        if number is None:
            if len(self._free) <= self.resting and self._next in self.numbers:
                number, self._next = self._next, self._next + 1
            elif self._free:
                number = self._free.popleft()
            else:
                raise OverflowError(f"all {self.numbers.stop - 1} {self.subject} are in use")
            self._ids[rule_id] = number
            self._journal.note(number, f"+{number} {rule_id}")
        return number

    def items(self) -> Iterable[tuple[str, int]]:
        """All that have an id, with it."""
        return self._ids.items()

    def rule(self, number: int) -> str | None:
        """The rule that an id stands for. Slow: for people and statistics."""
        return next((rule_id for rule_id, used in self._ids.items() if used == number), None)

    def release(self, rule_id: str) -> None:
        """The rule is gone; its id may stand for another rule when it has rested."""
        number = self._ids.pop(rule_id, None)
        if number is not None:
            self._free.append(number)
            self._journal.end(number, f"-{number}")

    def reserve(self, numbers: set[int]) -> None:
        """Flows that nobody knows have these ids: no rule gets one of them while this process runs."""
        self._next = max(self._next, *(number + 1 for number in numbers), self.numbers.start)
        self._free = collections.deque(number for number in self._free if number not in numbers)

    def retain(self, rule_ids: set[str]) -> None:
        """Releases the ids of all rules but these: once the rules of this start are known."""
        for rule_id in [rule_id for rule_id in self._ids if rule_id not in rule_ids]:
            self.release(rule_id)

    def save(self) -> None:
        """Writes what has changed. Call it before flows with new ids are sent."""
        self._journal.save()

    def close(self) -> None:
        self._journal.close()

    def _load(self) -> None:
        rules: dict[int, str] = {}
        self._journal.load(lambda change: _replay(change, rules, self.numbers))
        for value, rule_id in rules.items():
            if self._ids.setdefault(rule_id, value) != value:  # the end of its first id could not be read
                self._journal.end(value, f"-{value}")
        used = set(self._ids.values())
        first = self.numbers.start
        self._next = max(used, default=first - 1) + 1
        if self._next - first - len(used) <= 1 << 20:
            self._free.extend(value for value in range(first, self._next) if value not in used)
        if not self.trusted:
            self._journal.begin()


class GroupNumbers(ConjunctionIds):
    """Numbers of OpenFlow groups, by what each group balances. Rules about Services match on them."""

    subject = "group numbers"
    numbers = range(5, 0xFFFFFF01)  # the first ones copy packets for the agent (see telling)
    resting = 0


def _replay(change: str, rules: dict[int, str], numbers: range) -> tuple[int, bool]:
    """One change of the journal. Raises ValueError and KeyError."""
    number, _, rule_id = change[1:].partition(" ")
    value = int(number)
    if change[:1] == "+" and rule_id and value in numbers:
        rules[value] = rule_id
    elif change[:1] == "-":
        del rules[value]
    else:
        raise ValueError("it is no change")
    return value, value in rules

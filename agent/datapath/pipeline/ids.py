"""Allocate conjunction IDs to rules, and persist them in a journal.

A rule keeps its ID across restarts, so its flows need not be reinstalled and the IDs in the ct labels of live
connections stay valid.
"""

from __future__ import annotations

import collections
from collections.abc import Iterable
from pathlib import Path

from agent.datapath.pipeline.journal import Journal
from runtime.quota import Usage

FIRST = 2  # 1 is reserved for DNS interception, as in upstream
LAST = 0xFFFFFFFF


class ConjunctionIds:
    """A persistent ID allocator, keyed by rule. With ``path`` None, IDs are kept only in memory."""

    subject = "conjunction ids"
    numbers = range(FIRST, LAST + 1)
    # IDs are reused only when more than this many are free, because statistics and surviving connections
    # still refer to a deleted rule's ID.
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
        """Whether all allocations of the previous process were recovered."""
        return self._journal.trusted

    def get(self, rule_id: str) -> int:
        """Return the rule's ID, allocating one if needed."""
        number = self._ids.get(rule_id)
        if number is None:
            if len(self._free) <= self.resting and self._next in self.numbers:
                number, self._next = self._next, self._next + 1
            elif self._free:
                number = self._free.popleft()
            else:
                raise OverflowError(f"all {self.numbers.stop - 1} {self.subject} are in use")
            self._assign(rule_id, number)
        return number

    def _assign(self, rule_id: str, number: int) -> None:
        self._ids[rule_id] = number
        self._journal.note(number, f"+{number} {rule_id}")

    def items(self) -> Iterable[tuple[str, int]]:
        """Return all (rule ID, number) pairs."""
        return self._ids.items()

    def rule(self, number: int) -> str | None:
        """Return the rule that has this ID. Slow; meant for diagnostics and statistics."""
        return next((rule_id for rule_id, used in self._ids.items() if used == number), None)

    def release(self, rule_id: str) -> None:
        """Free a deleted rule's ID for later reuse."""
        number = self._ids.pop(rule_id, None)
        if number is not None:
            self._free.append(number)
            self._journal.end(number, f"-{number}")

    def reserve(self, numbers: set[int]) -> None:
        """Exclude IDs that unknown flows use from allocation, for the life of this process."""
        self._next = max(self._next, *(number + 1 for number in numbers), self.numbers.start)
        self._free = collections.deque(number for number in self._free if number not in numbers)

    def retain(self, rule_ids: set[str]) -> None:
        """Release the IDs of all other rules. Call this after the initial sync."""
        for rule_id in [rule_id for rule_id in self._ids if rule_id not in rule_ids]:
            self.release(rule_id)

    def save(self) -> None:
        """Persist the changed allocations. Call it before sending flows that use new IDs."""
        self._journal.save()

    def close(self) -> None:
        self._journal.close()

    def _load(self) -> None:
        rules: dict[int, str] = {}
        self._journal.load(lambda change: _replay(change, rules, self.numbers))
        for value, rule_id in rules.items():
            # the record that released its first ID was lost
            if self._ids.setdefault(rule_id, value) != value:
                self._journal.end(value, f"-{value}")
        used = set(self._ids.values())
        first = self.numbers.start
        self._next = max(used, default=first - 1) + 1
        if self._next - first - len(used) <= 1 << 20:
            self._free.extend(value for value in range(first, self._next) if value not in used)
        if not self.trusted:
            self._journal.begin()


class GroupNumbers(ConjunctionIds):
    """Allocates OpenFlow group IDs to Service ports. Policy rules that select Services match on them.

    Released IDs rest too: cached flows, learned flows and ct labels can outlive their group.
    """

    subject = "group numbers"
    numbers = range(5, 0xFFFFFF01)  # lower IDs are used by packet_in_flows

    def usage(self) -> Usage:
        """Return how many group IDs are in use, how many exist, and the most that one Namespace uses."""
        counts = collections.Counter(name.partition("/")[2].partition("/")[0] for name, _ in self.items())
        return Usage(len(self), len(self.numbers), max(counts.values(), default=0))


def _replay(change: str, rules: dict[int, str], numbers: range) -> tuple[int, bool]:
    """Apply a journal record; return its ID and whether that is allocated. Raises ValueError, KeyError."""
    number, _, rule_id = change[1:].partition(" ")
    value = int(number)
    if change[:1] == "+" and rule_id and value in numbers:
        rules[value] = rule_id
    elif change[:1] == "-":
        del rules[value]
    else:
        raise ValueError("it is no change")
    return value, value in rules

"""Exact sets of connections.

A connection has one value in each dimension, such as its protocol and port. A `ConnectionSet` is an interval
decision diagram: it cuts its first dimension into ranges, and has one set over the later dimensions for each
range. The form is canonical, so equal sets are the same object.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from functools import lru_cache
from itertools import pairwise
from threading import Lock
from typing import Any, Final, NamedTuple, TypeVar
from weakref import WeakValueDictionary

MAX_STEPS: Final = 300_000  # of one set operation

T = TypeVar("T")
Range = tuple[Any, Any]  # the first value, and the first value beyond the range


class TooComplex(ValueError):
    """The policies combine too many independent conditions for an exact answer."""

    def about(self, subject: object) -> TooComplex:
        return TooComplex(f"for {subject}, {self}")


class Dimension(NamedTuple):
    """A property of connections, with values from ``first`` to just below ``beyond``.

    Dimensions of the same rank, such as labels, differ in ``key``.
    """

    rank: int
    title: str
    first: Any
    beyond: Any
    key: str = ""

    def between(self, first: Any, beyond: Any) -> ConnectionSet:
        """Return the connections whose value is at least ``first`` and less than ``beyond``."""
        return self.within([(first, beyond)])

    def equal(self, number: int) -> ConnectionSet:
        return self.between(number, number + 1)

    def within(self, ranges: Iterable[Range]) -> ConnectionSet:
        """Return the connections whose value is in any of the ranges."""
        cuts: list[Any] = []
        for first, beyond in sorted(ranges):
            first, beyond = max(first, self.first), min(beyond, self.beyond)
            if cuts and first <= cuts[-1]:
                cuts[-1] = max(cuts[-1], beyond)
            elif first < beyond:
                cuts += first, beyond
        parts = [NONE, ALL] * (len(cuts) // 2) + [NONE]
        if cuts and cuts[-1] == self.beyond:
            del cuts[-1], parts[-1]
        if cuts and cuts[0] == self.first:
            del cuts[0], parts[0]
        return _canonical(self, cuts, parts)


Box = dict[Dimension, tuple[Range, ...]]  # the connections that are within the ranges of every dimension


class ConnectionSet:
    """An immutable set with the operators ``&``, ``|``, ``-`` and ``<=``, which may raise TooComplex.

    Build one from `ALL`, `NONE` and the methods of `Dimension`.
    """

    __slots__ = ("__weakref__", "cuts", "dimension", "parts")

    def __init__(self, dimension: Dimension, cuts: tuple[Any, ...], parts: tuple[ConnectionSet, ...]) -> None:
        self.dimension, self.cuts, self.parts = dimension, cuts, parts

    def __bool__(self) -> bool:
        return self is not NONE

    def __and__(self, other: ConnectionSet) -> ConnectionSet:
        return _apply(_intersection, self, other)

    def __or__(self, other: ConnectionSet) -> ConnectionSet:
        return _apply(_union, self, other)

    def __sub__(self, other: ConnectionSet) -> ConnectionSet:
        return _apply(_difference, self, other)

    def __le__(self, other: ConnectionSet) -> bool:
        return not self - other

    def __repr__(self) -> str:
        return (
            f"ConnectionSet({[{each.title + each.key: box[each] for each in box} for box in self.boxes()]})"
        )

    def boxes(self) -> Iterator[Box]:
        """Yield disjoint boxes whose union is the set."""
        if self is ALL:
            yield {}
        bounds = (self.dimension.first, *self.cuts, self.dimension.beyond)
        ranges: dict[ConnectionSet, list[Range]] = {}
        for index, part in enumerate(self.parts):
            ranges.setdefault(part, []).append((bounds[index], bounds[index + 1]))
        for part, some in ranges.items():
            own = {self.dimension: tuple(some)}
            yield from (own | box for box in part.boxes())

    def for_some(self, ignored: Callable[[Dimension], bool]) -> ConnectionSet:
        """Return the connections that are in the set for at least one value of the ignored dimensions."""
        done = {ALL: ALL, NONE: NONE}

        def project(node: ConnectionSet) -> ConnectionSet:
            if node not in done:
                parts = list(map(project, node.parts))
                done[node] = (
                    union(parts) if ignored(node.dimension) else _merged(node.dimension, node.cuts, parts)
                )
            return done[node]

        return project(self)

    def for_all(self, ignored: Callable[[Dimension], bool]) -> ConnectionSet:
        """Return the connections that are in the set for every value of the ignored dimensions."""
        return ALL - (ALL - self).for_some(ignored)


_LAST: Final = Dimension(1 << 30, "", 0, 1)
ALL: Final = ConnectionSet(_LAST, (), ())
NONE: Final = ConnectionSet(_LAST, (), ())
_ANY_SET: Final = ConnectionSet(_LAST, (), ())  # a placeholder operand, to find out whether it matters

_sets: Final[WeakValueDictionary[tuple[Any, ...], ConnectionSet]] = WeakValueDictionary()
_sets_lock: Final = Lock()
_shared_budget: Final[ContextVar[Budget | None]] = ContextVar("budget", default=None)


class Budget:
    """A limit on the work of set operations. By default, each operation has its own."""

    def __init__(self, steps: int = MAX_STEPS) -> None:
        self._steps = steps

    def run(self, function: Callable[[], T]) -> T:
        """Call a function, and charge all its set operations to this budget."""
        token = _shared_budget.set(self)
        try:
            return function()
        finally:
            _shared_budget.reset(token)

    def spend(self, steps: int) -> None:
        self._steps -= steps
        if self._steps < 0:
            raise TooComplex("rules combine too many ports, addresses and labels")


def union(sets: Iterable[ConnectionSet]) -> ConnectionSet:
    """Return the union of many sets. Merging them in pairs avoids quadratic time."""
    pending = list(dict.fromkeys(sets)) or [NONE]
    while len(pending) > 1:
        pending = [a | b for a, b in zip(pending[::2], [*pending[1::2], NONE], strict=False)]
    return pending[0]


def of_box(box: Box) -> ConnectionSet:
    found = ALL
    for dimension, ranges in box.items():
        found &= dimension.within(ranges)
    return found


def _canonical(dimension: Dimension, cuts: Sequence[Any], parts: Sequence[ConnectionSet]) -> ConnectionSet:
    if not cuts:
        return parts[0]
    key = dimension, tuple(cuts), tuple(parts)
    with _sets_lock:
        return _sets.setdefault(key, ConnectionSet(*key))


def _merged(dimension: Dimension, cuts: Sequence[Any], parts: Sequence[ConnectionSet]) -> ConnectionSet:
    """Return the canonical set, without the cuts between equal parts."""
    needed = [index for index in range(len(cuts)) if parts[index] is not parts[index + 1]]
    return _canonical(dimension, [cuts[i] for i in needed], [*(parts[i] for i in needed), parts[-1]])


# Each operator returns its result in the trivial cases, and otherwise None.
_Operator = Callable[[ConnectionSet, ConnectionSet], ConnectionSet | None]


def _intersection(a: ConnectionSet, b: ConnectionSet) -> ConnectionSet | None:
    return a if a is NONE or b is ALL or a is b else b if b is NONE or a is ALL else None


def _union(a: ConnectionSet, b: ConnectionSet) -> ConnectionSet | None:
    return a if a is ALL or b is NONE or a is b else b if b is ALL or a is NONE else None


def _difference(a: ConnectionSet, b: ConnectionSet) -> ConnectionSet | None:
    return NONE if a is NONE or b is ALL or a is b else a if b is NONE else None


@lru_cache(1024)
def _apply(operator: _Operator, left: ConnectionSet, right: ConnectionSet) -> ConnectionSet:
    try:
        return _Operation(operator).combine(left, right)
    except RecursionError:
        raise TooComplex("rules use hundreds of label keys, wildcards or layer 7 conditions") from None


class _Operation:
    def __init__(self, operator: _Operator) -> None:
        self._operator = operator
        self._budget = _shared_budget.get() or Budget()
        self._done: dict[tuple[ConnectionSet, ConnectionSet], ConnectionSet] = {}

    def combine(self, a: ConnectionSet, b: ConnectionSet) -> ConnectionSet:
        found = self._operator(a, b)
        if found is not None or (found := self._done.get((a, b))) is not None:
            return found
        dimension = min(a.dimension, b.dimension)
        cuts: list[Any] = []
        parts: list[ConnectionSet] = []
        for first, more_cuts, more_parts in self._runs(dimension, a, b):
            if not parts or parts[-1] is not more_parts[0]:
                cuts.append(first)
                parts.append(more_parts[0])
            cuts += more_cuts
            parts += more_parts[1:]
            self._budget.spend(1 + len(more_cuts) // 64)
        found = self._done[a, b] = _canonical(dimension, cuts[1:], parts)
        return found

    def _runs(
        self, dimension: Dimension, a: ConnectionSet, b: ConnectionSet
    ) -> Iterator[tuple[Any, Sequence[Any], Sequence[ConnectionSet]]]:
        """Yield consecutive stretches of the result, each with its first value, its cuts and its parts.

        One rule changes little of a large set, so the unchanged stretches are copied whole.
        """
        operands = [
            (each.cuts, each.parts) if each.dimension == dimension else ((), (each,)) for each in (a, b)
        ]
        order = 1 if len(operands[0][0]) <= len(operands[1][0]) else -1
        (few_cuts, few_parts), (cuts, parts) = operands[::order]
        for part, (first, beyond) in zip(
            few_parts, pairwise((dimension.first, *few_cuts, dimension.beyond)), strict=True
        ):
            start, end = bisect_right(cuts, first), bisect_left(cuts, beyond)
            trivial = self._operator(*(part, _ANY_SET)[::order])
            if trivial is _ANY_SET:
                yield first, cuts[start:end], parts[start : end + 1]
            elif trivial is not None:
                yield first, (), (trivial,)
            else:
                for cut, other in zip((first, *cuts[start:end]), parts[start : end + 1], strict=True):
                    yield cut, (), (self.combine(*(part, other)[::order]),)

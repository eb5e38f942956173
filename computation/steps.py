"""Split long computations into short steps, between which the caller can pause.

Long work (a group of 100,000 Pods, a selector over 25,000 Namespaces) is a generator that yields None after
every `STEP` units. The graph has no clock; the caller checks one at each pause. Short work uses plain
functions, because a generator would cost more than the work.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator
from itertools import islice
from typing import TypeVar

T = TypeVar("T")

# Units of work (a Pod, label set, Namespace or policy) in one step, which takes 1 to 2 ms.
STEP = 1024


def chunks(things: Iterable[T]) -> Iterator[list[T]]:
    """Split the items into lists of at most `STEP`."""
    iterator = iter(things)
    while part := list(islice(iterator, STEP)):
        yield part


def run(steps: Generator[object, None, T]) -> T:
    """Run a stepwise generator to its end and return its result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result


class Work:
    """Counts units of work so that a generator yields at regular intervals: ``if work.done(n): yield``."""

    __slots__ = ("_count",)

    def __init__(self) -> None:
        self._count = 0

    def done(self, pieces: int = 1) -> bool:
        """Count units of work, and return True when it is time for the caller to yield."""
        self._count += pieces
        if self._count < STEP:
            return False
        self._count = 0
        return True

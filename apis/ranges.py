"""Inclusive ranges of integers, and their conversion to masked values."""

from __future__ import annotations

from collections.abc import Iterable, Iterator


def merge(numbers: Iterable[int]) -> list[tuple[int, int]]:
    """Return the fewest (first, last) ranges that contain exactly these numbers, in ascending order."""
    present = set(numbers)
    firsts = sorted([number for number in present if number - 1 not in present])
    lasts = sorted([number for number in present if number + 1 not in present])
    return list(zip(firsts, lasts, strict=True))


def masks(first: int, last: int, full: int) -> Iterator[tuple[int, int]]:
    """Yield the fewest (value, mask) pairs that cover a range. ``full`` is the mask of a single value."""
    while first <= last:
        size = first & -first or full + 1
        while first + size - 1 > last:
            size >>= 1
        yield first, full & ~(size - 1)
        first += size

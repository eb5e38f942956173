"""Consistent hashing of keys to Nodes, so that few keys move when a Node joins or leaves.

The algorithm must match on all agents, including Antrea v2.7's: each member has 50 points, the CRC-32 of
``0node1`` to ``49node1``. A key belongs to the first point at or after its own CRC-32, wrapping around.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections.abc import Collection, Iterator
from zlib import crc32

POINTS = 50
_SEEDS = tuple(crc32(str(index).encode()) for index in range(POINTS))  # a CRC-32 can be continued
_NUMBER = 0xFFFFFFFF


class Ring:
    """An immutable hash ring. ``changed`` derives a new ring much faster than building one."""

    __slots__ = ("_names", "_points", "members")

    def __init__(self) -> None:
        self.members: frozenset[str] = frozenset()
        self._names: dict[int, str] = {}
        self._points = array("Q")  # sorted: the point in the upper half, the member's number in the lower one

    @classmethod
    def of(cls, members: Collection[str]) -> Ring:
        return cls().changed(members)

    def changed(self, members: Collection[str]) -> Ring:
        """Return a new ring with these members, reusing the points of existing ones."""
        ring = Ring()
        ring.members = frozenset(members)
        gone = {number for number, name in self._names.items() if name not in ring.members}
        points = [point for point in self._points if point & _NUMBER not in gone] if gone else [*self._points]
        ring._names = {number: name for number, name in self._names.items() if number not in gone}
        number = max(ring._names, default=-1)
        for name in sorted(ring.members - self.members):
            number += 1
            ring._names[number] = name
            encoded = name.encode()
            points += [crc32(encoded, seed) << 32 | number for seed in _SEEDS]
        points.sort()
        ring._points = array("Q", points)
        return ring

    def owner(self, key: str) -> str | None:
        """Return the member that owns ``key``, or None if the ring is empty."""
        return next(self.walk(key), None)

    def walk(self, key: str) -> Iterator[str]:
        """Yield each member once, in failover order for ``key``."""
        points, names, seen = self._points, self._names, set[str]()
        start = bisect_left(points, crc32(key.encode()) << 32)
        last = -1
        for index in range(start, start + len(points)):
            point = points[index % len(points)]
            if point >> 32 == last:
                continue
            last = point >> 32
            name = names[point & _NUMBER]
            while (index := index + 1) < len(points) and points[index] >> 32 == last:
                name = max(name, names[points[index] & _NUMBER])  # on a collision, the greater name wins
            if name not in seen:
                seen.add(name)
                yield name
                if len(seen) == len(self.members):
                    return

"""The connections of one endpoint with many peers. A set of peers is an integer with one bit for each."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from computation.reachability.sets import ALL, NONE, ConnectionSet


def indexes(bits: int) -> Iterator[int]:
    """Yield the indexes of the set bits, in ascending order."""
    if bits.bit_count() > 64:  # clearing one bit copies the whole integer
        yield from (index for index, digit in enumerate(bin(bits)[:1:-1]) if digit == "1")
        return
    while bits:
        lowest = bits & -bits
        yield lowest.bit_length() - 1
        bits ^= lowest


class PeerMap:
    """An immutable map from each peer to a set of connections, with the operators ``&``, ``|`` and ``-``.

    Iterating yields each distinct, nonempty set with the peers that have it.
    """

    __slots__ = ("_parts", "peers")

    def __init__(self, parts: Iterable[tuple[ConnectionSet, int]] = ()) -> None:
        """No peer may be in two of the parts."""
        self._parts: dict[ConnectionSet, int] = {}
        self.peers = 0  # those with any connection
        for connections, peers in parts:
            if peers and connections is not NONE:
                known = self._parts.get(connections)
                self._parts[connections] = known | peers if known else peers
                self.peers = self.peers | peers if self.peers else peers

    @classmethod
    def of(cls, peers: int, connections: ConnectionSet = ALL) -> PeerMap:
        return cls(((connections, peers),))

    def __iter__(self) -> Iterator[tuple[ConnectionSet, int]]:
        return iter(self._parts.items())

    def __bool__(self) -> bool:
        return bool(self._parts)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PeerMap) and self._parts == other._parts

    def __getitem__(self, peer: int) -> ConnectionSet:
        return next((connections for connections, peers in self if peers >> peer & 1), NONE)

    def where(self, condition: ConnectionSet) -> PeerMap:
        """Return the connections that are also in ``condition``."""
        return self if condition is ALL else PeerMap([(each & condition, peers) for each, peers in self])

    def among(self, wanted: int) -> PeerMap:
        """Return the connections of some peers. ``~peers`` selects all the others."""
        return PeerMap([(each, peers & wanted) for each, peers in self])

    def __and__(self, other: PeerMap) -> PeerMap:
        return PeerMap([(a & b, peers) for a, b, peers in self._common(other)])

    def __or__(self, other: PeerMap) -> PeerMap:
        if not (self.peers and other.peers):
            return self or other
        common = [(a | b, peers) for a, b, peers in self._common(other)]
        return PeerMap(common + self._without(other) + other._without(self))

    def __sub__(self, other: PeerMap) -> PeerMap:
        common = [(a - b, peers) for a, b, peers in self._common(other)]
        return PeerMap(common + self._without(other)) if common else self

    def _common(self, other: PeerMap) -> list[tuple[ConnectionSet, ConnectionSet, int]]:
        return [
            (a, b, both)
            for a, own in self._parts.items()
            if own & other.peers
            for b, theirs in other._parts.items()
            if (both := own & theirs)
        ]

    def _without(self, other: PeerMap) -> list[tuple[ConnectionSet, int]]:
        return [(each, peers ^ peers & other.peers) for each, peers in self._parts.items()]


EMPTY: Final = PeerMap()

"""One pool's addresses: which are free, and who has the others.

pool = AddressPool(ranges)
pool.lowest_free()          # 10.0.0.1, of the first range that has one
pool.take(address)          # PoolError where it is not the pool's to give, or taken
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from typing import Final

from apis.addresses import IPAddress, Range
from apis.ippools import PoolRange


class PoolError(Exception):
    """An address that is not to be had; the text is Antrea's."""


class _Part:
    """The addresses that one range gives out. Bit n of ``taken`` stands for the n-th: an integer is as long
    as its highest bit, so that a range of 65536 addresses takes room only for those in use."""

    __slots__ = ("count", "first", "kind", "taken")

    def __init__(self, addresses: Range) -> None:
        self.kind: Final = type(addresses.first)
        self.first: Final = int(addresses.first)
        self.count: Final = addresses.size
        self.taken = 0

    def offset(self, address: IPAddress) -> int | None:
        offset = int(address) - self.first
        return offset if type(address) is self.kind and 0 <= offset < self.count else None

    def fill(self, ordered: list[int]) -> list[int]:
        """Of these addresses as numbers, its own are the taken ones; returns them."""
        own = ordered[bisect_left(ordered, self.first) : bisect_left(ordered, self.first + self.count)]
        bits = bytearray(self.count // 8 + 1)
        for number in own:
            offset = number - self.first
            bits[offset >> 3] |= 1 << (offset & 7)
        self.taken = int.from_bytes(bits, "little")
        return own

    def lowest_free(self) -> IPAddress | None:
        offset = (~self.taken & (self.taken + 1)).bit_length() - 1
        return self.kind(self.first + offset) if offset < self.count else None


class AddressPool:
    """The addresses of some ranges, first come, first served."""

    def __init__(self, ranges: Iterable[PoolRange], taken: Iterable[IPAddress] = ()) -> None:
        """``taken``: those of them that it has are not free. That costs far less than ``take`` for each."""
        self._parts = [_Part(each.given_out) for each in ranges if each.given_out is not None]
        self.total = sum(part.count for part in self._parts)
        numbers: dict[type[IPAddress], set[int]] = {part.kind: set() for part in self._parts}
        for address in taken:
            if (some := numbers.get(type(address))) is not None:
                some.add(int(address))
        self.used = 0
        for kind, some in numbers.items():
            ordered = sorted(some)
            self.used += len({n for part in self._parts if part.kind is kind for n in part.fill(ordered)})

    def __contains__(self, address: IPAddress) -> bool:
        """Whether the pool gives the address out, taken or not."""
        return any(part.offset(address) is not None for part in self._parts)

    def lowest_free(self) -> IPAddress:
        """In the first range that has a free one. Raises PoolError where all are taken."""
        for part in self._parts:
            address = part.lowest_free()
            if address is not None:
                return address
        raise PoolError("cannot allocate IP in any range")

    def take(self, address: IPAddress) -> None:
        if not self._set(address, True):
            raise PoolError(f"cannot allocate IP {address} in any range")

    def release(self, address: IPAddress) -> None:
        """One that is free, or another pool's, stays as it is."""
        self._set(address, False)

    def _set(self, address: IPAddress, taken: bool) -> bool:
        """Whether anything changed. Ranges of one pool that overlap, which admission refuses, share bits."""
        changed = False
        for part in self._parts:
            offset = part.offset(address)
            if offset is not None and bool(part.taken >> offset & 1) is not taken:
                part.taken ^= 1 << offset
                changed = True
        self.used += (1 if taken else -1) if changed else 0
        return changed

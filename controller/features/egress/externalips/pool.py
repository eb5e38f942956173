"""Track the free and allocated IPs of one pool."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable
from typing import Final

from apis.addresses import AddressError, IPAddress, Range, from_bytes, to_bytes
from apis.ippools import PoolRange


class PoolError(Exception):
    """An IP cannot be allocated. The messages match Antrea's."""


class _Part:
    """The allocation bitmap of one range. Bit n of ``taken`` is the n-th IP.

    An int grows only to its highest set bit, so a mostly empty range of 65536 IPs needs little memory.
    """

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
        """Initialize the bitmap from sorted IPs (as integers), and return those in this range."""
        own = ordered[bisect_left(ordered, self.first) : bisect_left(ordered, self.first + self.count)]
        bits = bytearray(self.count // 8 + 1)
        for number in own:
            offset = number - self.first
            bits[offset >> 3] |= 1 << (offset & 7)
        self.taken = int.from_bytes(bits, "little")
        return own

    def lowest_free(self, avoid: Collection[IPAddress]) -> IPAddress | None:
        taken = self.taken
        for address in avoid:
            if (offset := self.offset(address)) is not None:
                taken |= 1 << offset
        offset = (~taken & (taken + 1)).bit_length() - 1
        return self.kind(self.first + offset) if offset < self.count else None


class AddressPool:
    """Allocates IPs from a list of ranges."""

    def __init__(self, ranges: Iterable[PoolRange], taken: Iterable[IPAddress] = ()) -> None:
        """Mark the ``taken`` IPs in the ranges as allocated, much faster than calling ``take`` for each."""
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
        """Return whether the IP is in the pool, allocated or not."""
        return any(part.offset(address) is not None for part in self._parts)

    def lowest_free(self, avoid: Collection[IPAddress] = ()) -> IPAddress:
        """Return the lowest free IP of the first range that has one. Raises PoolError if exhausted."""
        for part in self._parts:
            address = part.lowest_free(avoid)
            if address is not None:
                return address
        raise PoolError("cannot allocate IP in any range")

    def take(self, address: IPAddress) -> None:
        if not self._set(address, True):
            raise PoolError(f"cannot allocate IP {address} in any range")

    def release(self, address: IPAddress) -> None:
        """Free an IP. Does nothing if it is already free or outside the pool."""
        self._set(address, False)

    def _set(self, address: IPAddress, taken: bool) -> bool:
        """Set the IP's bit in every range that contains it, and return whether any changed."""
        changed = False
        for part in self._parts:
            offset = part.offset(address)
            if offset is not None and bool(part.taken >> offset & 1) is not taken:
                part.taken ^= 1 << offset
                changed = True
        self.used += (1 if taken else -1) if changed else 0
        return changed


def parsed(text: str) -> IPAddress | None:
    """Parse an IP address. Return None if the text is empty or invalid."""
    try:
        return from_bytes(to_bytes(text))
    except AddressError:
        return None

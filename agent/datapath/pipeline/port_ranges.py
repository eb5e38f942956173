"""Convert a port range into value/mask pairs, because OpenFlow cannot match ranges."""

from __future__ import annotations

from collections.abc import Iterator

from apis.ranges import masks

FULL = 0xFFFF


def split(first: int, last: int) -> Iterator[tuple[int, int]]:
    """Return the fewest (value, mask) pairs that cover the ports first..last, in ascending order.

    A single port is (port, 0xffff), and all ports are (0, 0).
    """
    if not 0 <= first <= last <= FULL:
        raise ValueError(f"ports {first} to {last} are no range within 0 to {FULL}")
    yield from masks(first, last, FULL)

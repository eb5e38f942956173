"""Estimate the number of values in JSON text without decoding it.

A decoder holds the GIL until it finishes, even in a thread. Its time depends on the number of values: a
one-megabyte string is cheap, but a megabyte of ``[]`` is half a million lists.
"""

from __future__ import annotations

from typing import Final

_PIECE: Final = 128 * 1024  # bytes counted before other threads may go on
_FEW: Final = 4096  # bytes in which there is no need to count


def dense(text: bytes, values: int) -> bool:
    """Whether the text may have more than ``values`` values. Commas and brackets in strings count too."""
    if len(text) <= min(_FEW, values):
        return False
    found = 0
    for start in range(0, len(text), _PIECE):
        for sign in (b",", b"[", b"{"):
            found += text.count(sign, start, start + _PIECE)
        if found > values:
            return True
    return False

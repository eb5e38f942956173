"""Pretty-print JSON. Long lists are encoded in parts, because msgspec holds the GIL."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec

PART = 512  # elements of a list
STEP = b"  "
_LEVELS = 4  # the deepest are the members of a group in a row of a Table

_encode = msgspec.json.Encoder().encode


def indented(value: Any, depth: int = 0) -> bytes:
    """Return the indented JSON of a value nested ``depth`` levels deep."""
    return b"".join(_pieces(value, b"\n" + STEP * depth))


def _pieces(value: Any, margin: bytes) -> Iterator[bytes]:
    inner = margin + STEP
    if not _has_long_list(value):
        yield _whole(value, margin)
    elif isinstance(value, dict):
        for number, (name, each) in enumerate(value.items()):
            yield (b"," if number else b"{") + inner + _encode(name) + b": "
            yield from _pieces(each, inner)
        yield margin + b"}"
    elif len(value) <= PART:
        for number, each in enumerate(value):
            yield (b"," if number else b"[") + inner
            yield from _pieces(each, inner)
        yield margin + b"]"
    else:
        for start in range(0, len(value), PART):
            elements = _whole(value[start : start + PART], margin)[1:].removesuffix(margin + b"]")
            yield (b"," if start else b"[") + elements
        yield margin + b"]"


def _whole(value: Any, margin: bytes) -> bytes:
    # Within a string, JSON has no line breaks.
    return msgspec.json.format(_encode(value), indent=len(STEP)).replace(b"\n", margin)


def _has_long_list(value: Any, levels: int = _LEVELS) -> bool:
    if isinstance(value, list) and len(value) > PART:
        return True
    if not levels or not isinstance(value, (dict, list)):
        return False
    inner = value.values() if isinstance(value, dict) else value
    return any(_has_long_list(each, levels - 1) for each in inner)

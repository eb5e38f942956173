"""JSON that is nested too deeply for Python.

kube-apiserver takes 10,000 levels, and has fields in which it keeps whatever it is given. The decoder gives
up at about 1,000, even on what it only skips: one such object would make its whole list unreadable.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TypeVar

import msgspec

MAX_DEPTH = 200  # far deeper than any field that is read

T = TypeVar("T")

# Up to the next bracket outside of a string.
_BRACKET = re.compile(rb'(?:[^"\[\]{}]++|"(?:[^"\\]++|\\.)*+")*+([\[\]{}])')


def shallow(text: bytes | msgspec.Raw) -> bytes:
    """With null for each list and object below MAX_DEPTH. Slow: for after a RecursionError."""
    text = bytes(text)
    parts = []
    depth = start = at = 0
    while found := _BRACKET.match(text, at):
        at = found.end()
        if found[1] in b"[{":
            depth += 1
            if depth == MAX_DEPTH + 1:
                parts += [text[start : at - 1], b"null"]
        else:
            depth -= 1
            if depth == MAX_DEPTH:
                start = at
    if depth <= MAX_DEPTH:
        parts.append(text[start:])
    return b"".join(parts)


def decoded(decode: Callable[[bytes | msgspec.Raw], T], text: bytes | msgspec.Raw) -> T:
    """``decode(text)``, however deep the text is."""
    try:
        return decode(text)
    except RecursionError:
        return decode(shallow(text))

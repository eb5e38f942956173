"""Decode JSON that exceeds Python's recursion limit.

kube-apiserver accepts 10,000 levels in free-form fields. The decoder fails at about 1,000, even in skipped
fields, so one such object would make its whole list unreadable.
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
    """Replace lists and objects deeper than MAX_DEPTH with null. Slow: use only after a RecursionError."""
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
    """Return ``decode(text)``, truncating deep nesting if necessary."""
    try:
        return decode(text)
    except RecursionError:
        return decode(shallow(text))

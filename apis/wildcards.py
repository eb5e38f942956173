"""Domain names as policies write them, possibly with wildcards."""

from __future__ import annotations


class Wildcard:
    """A domain name pattern in which * matches any characters, including dots.

    Matching takes one pass, whereas a regular expression with many stars could take minutes.
    """

    __slots__ = ("_first", "_last", "_least", "_middle")

    def __init__(self, pattern: str) -> None:
        """Parse the pattern. One without a * matches only that exact name."""
        self._first, *rest = pattern.lower().split("*")
        self._middle, self._last = rest[:-1], rest[-1] if rest else None
        self._least = len(pattern) - pattern.count("*")

    def selects(self, name: str) -> bool:
        if self._last is None:
            return name == self._first
        if len(name) < self._least or not name.startswith(self._first) or not name.endswith(self._last):
            return False
        offset, end = len(self._first), len(name) - len(self._last)
        for part in self._middle:
            offset = name.find(part, offset, end)
            if offset < 0:
                return False
            offset += len(part)
        return True

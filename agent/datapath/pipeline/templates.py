"""Byte templates, for quickly encoding many nearly identical values such as 100,000 endpoint flows."""

from __future__ import annotations


class ByteTemplate:
    """A template made from a complete ``sample`` in which unique ``marks`` act as placeholders."""

    __slots__ = ("_parts", "_places")

    def __init__(self, sample: bytes, *marks: bytes) -> None:
        """Split the sample at the marks. Raises ValueError unless each occurs exactly once."""
        for mark in marks:
            if sample.count(mark) != 1:
                raise ValueError(f"the mark {mark.hex()} is there {sample.count(mark)} times, not once")
        self._parts: list[bytes] = []
        end = 0
        for mark in sorted(marks, key=sample.index):
            self._parts += [sample[end : sample.index(mark)], mark]
            end = sample.index(mark) + len(mark)
        self._parts.append(sample[end:])
        self._places = [self._parts.index(mark) for mark in marks]

    def fill(self, *values: bytes) -> bytes:
        """Replace the marks, in order, with values of the same length."""
        made = self._parts.copy()
        for place, value in zip(self._places, values):  # noqa: B905 (strict costs a third more)
            made[place] = value
        return b"".join(made)

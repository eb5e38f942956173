"""Records as columns: the form in which they are cheapest to pack, and to hand to another process."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import repeat
from typing import Any

import msgspec

from apis.flow.record import Flow
from apis.flow.values import Memo

_SHARED = Memo[str, str](str, 16 << 20)  # equal texts become one object


class Batch(msgspec.Struct, array_like=True, gc=False):
    count: int
    columns: list[Any]  # for each field of Flow a list of its values, or the one value that all records have

    @classmethod
    def of_columns(cls, count: int, columns: Iterable[Sequence[Any]]) -> Batch:
        """A column has ``count`` values, or one for all."""
        return cls(
            count,
            [
                each[0] if each[0] == each[-1] and each.count(each[0]) == len(each) else each
                for each in columns
            ],
        )

    @classmethod
    def of(cls, flows: Sequence[Flow]) -> Batch:
        """Of at least one record."""
        return cls.of_columns(len(flows), zip(*map(msgspec.structs.astuple, flows), strict=True))

    def column(self, place: int) -> Iterable[Any]:
        values = self.columns[place]
        return repeat(values, self.count) if isinstance(values, int | str) else values

    def flows(self) -> list[Flow]:
        return list(map(Flow, *[_shared(values, self.count) for values in self.columns]))


def _shared(values: Any, count: int) -> Iterable[Any]:
    if isinstance(values, int):
        return repeat(values, count)
    if isinstance(values, str):
        return repeat(_SHARED[values], count)
    return map(_SHARED.__getitem__, values) if isinstance(values[0], str) else iter(values)

"""Store flow records by column, which is the cheapest form to serialize and send to another process."""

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
        """Build a batch from columns. Each has ``count`` values, or one value for all records."""
        return cls(count, [each[0] if len(each) == 1 or _uniform(each) else each for each in columns])

    @classmethod
    def of(cls, flows: Sequence[Flow], zeroed: Iterable[int] = ()) -> Batch:
        """Build a batch from one or more records. ``zeroed`` lists the numeric columns to discard."""
        columns = list(zip(*map(msgspec.structs.astuple, flows), strict=True))
        for place in zeroed:
            columns[place] = (0,)
        return cls.of_columns(len(flows), columns)

    def column(self, place: int) -> Iterable[Any]:
        values = self.columns[place]
        return repeat(values, self.count) if isinstance(values, int | str) else values

    def flows(self) -> list[Flow]:
        *positional, outcomes = self.columns
        flows = list(map(Flow, *[_shared(values, self.count) for values in positional]))
        if outcomes:
            for flow, outcome in zip(flows, _shared(outcomes, self.count), strict=True):
                flow.outcome = outcome
        return flows


def _uniform(column: Sequence[Any]) -> bool:
    """Return whether the column can be stored as one value. Long texts never are, to bound expansion."""
    first = column[0]
    return (
        first == column[-1]
        and column.count(first) == len(column)
        and (type(first) is not str or len(first) < 128)
    )


def _shared(values: Any, count: int) -> Iterable[Any]:
    if isinstance(values, int):
        return repeat(values, count)
    if isinstance(values, str):
        return repeat(_SHARED[values], count)
    return map(_SHARED.__getitem__, values) if isinstance(values[0], str) else iter(values)

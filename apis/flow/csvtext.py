"""CSV in which text stays text: one line for a record, no control character, no formula."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Any

from apis.flow.words import printable

_FORMULA = ("=", "+", "-", "@")
_PLAIN = re.compile(r"(\w[\w./:-]*)?", re.ASCII).fullmatch
_SEPARATING = re.compile("[,;\"']").search


def lines(rows: Iterable[Sequence[Any]], quote: str = '"') -> str:
    """A column has texts or numbers, not both. Each text is looked at once, however often it is there."""
    columns: list[Iterable[Any]] = []
    for column in zip(*rows, strict=True):
        texts = set(column) if isinstance(column[0], str) else ()
        changed = {text: _cell(text, quote) for text in texts if not _PLAIN(text)}
        columns.append(map(changed.get, column, column) if changed else column)
    line = ",".join(["%s"] * len(columns)) + "\n"
    return "".join([line % row for row in zip(*columns, strict=True)])


def _cell(text: str, quote: str) -> str:
    text = printable(text)
    if text.lstrip().startswith(_FORMULA):
        text = "'" + text  # a spreadsheet's own sign for text
    return quote + text.replace(quote, quote * 2) + quote if _SEPARATING(text) else text

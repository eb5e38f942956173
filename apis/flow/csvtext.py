"""CSV in which text stays text: one line for a record, no control character, no formula."""

from __future__ import annotations

import re
import string
from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from apis.flow.words import printable

_FORMULA = ("=", "+", "-", "@")
_PLAIN = re.compile(r"(\w[\w./:-]*)?", re.ASCII).fullmatch
_SEPARATING = re.compile("[,;\"']").search
_HARMLESS = (string.ascii_letters + string.digits + "_./:- ").encode()
_rows = msgspec.json.Decoder().decode_lines


def of_json(rows: bytes, quote: str = '"') -> bytes:
    """``lines`` of rows that are given as lines of JSON. Usually their brackets and quotes need only go."""
    [first] = _rows(rows[: rows.index(b"\n")])
    frame = msgspec.json.encode([type(value)() for value in first]).replace(b"0", b"") + b"\n"
    if (
        rows.translate(None, _HARMLESS) == frame * rows.count(b"\n")
        and b'"-' not in rows
        and b'" ' not in rows
    ):
        return rows.translate(None, b'[]"')
    return lines(_rows(rows), quote).encode()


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

"""Write CSV safely: one line for each record, with no control characters or spreadsheet formulas."""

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
    """Convert rows given as JSON lines to CSV. Usually only brackets and quotes must be removed."""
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
    """Return the rows as CSV. A column holds texts or numbers, not both. Each distinct text is
    escaped once.
    """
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

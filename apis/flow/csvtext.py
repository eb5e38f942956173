"""Lines of CSV in which text stays text: one line for a record, no control character, no formula."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache

from apis.flow.words import printable

_FORMULA = ("=", "+", "-", "@")
_SHORT = 512


def line(values: Iterable[object], quote: str = '"') -> str:
    """Without its end."""
    return ",".join(
        [
            (_known if len(value) < _SHORT else _cell)(value, quote) if type(value) is str else f"{value}"
            for value in values
        ]
    )


def _cell(text: str, quote: str) -> str:
    text = printable(text)
    if text.lstrip().startswith(_FORMULA):
        text = "'" + text  # a spreadsheet's own sign for text
    if any(sign in text for sign in ",;\"'"):
        return quote + text.replace(quote, quote * 2) + quote
    return text


_known = lru_cache(maxsize=1 << 14)(_cell)  # names, addresses and labels come again and again

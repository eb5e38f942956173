"""VLANs as AntreaNodeConfig lists them: ``7`` or ``10-20``."""

from __future__ import annotations

from typing import Final

from apis.gojson import quote

MAXIMUM: Final = 4094
_LARGEST: Final = 2**16 - 1  # Go parses into a uint16


def vlan_error(text: str) -> str | None:
    """Return Antrea's error message if the text is not a valid VLAN ID or range."""
    text = text.strip()
    if "-" not in text:
        number = _number(text)
        if isinstance(number, str):
            return f"invalid VLAN ID {quote(text)}: {number}"
        return _beyond(number)
    first, _, last = text.partition("-")
    start = _number(first)
    if isinstance(start, str):
        return f"invalid VLAN range start {quote(first)}: {start}"
    end = _number(last)
    if isinstance(end, str):
        return f"invalid VLAN range end {quote(last)}: {end}"
    if start > end:
        return f"VLAN range start {start} is greater than end {end}"
    return _beyond(end)


def _beyond(number: int) -> str | None:
    return f"VLAN ID {number} is greater than the maximum VLAN ID {MAXIMUM}" if number > MAXIMUM else None


def _number(text: str) -> int | str:
    """Parse a decimal number, or return the error message of Go's ParseUint."""
    value = 0
    for digit in text:
        if digit not in "0123456789":
            break
        value = value * 10 + int(digit)
        if value > _LARGEST:  # Go reads no further
            return f"strconv.ParseUint: parsing {quote(text)}: value out of range"
    else:
        if text:
            return value
    return f"strconv.ParseUint: parsing {quote(text)}: invalid syntax"

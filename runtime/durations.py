"""Parse Go durations."""

from __future__ import annotations

import re

_UNITS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_DURATION = re.compile(r"(\d+(?:\.\d+)?)(ns|us|µs|ms|s|m|h)")


def duration(text: str) -> float:
    """Convert a Go duration such as ``1h30m`` to seconds. Raises ValueError."""
    if text == "0":  # the only number that needs no unit
        return 0.0
    if not re.fullmatch(f"(?:{_DURATION.pattern})+", text):
        raise ValueError(f'the duration "{text[:40]}" is not of the form 1h30m')
    return sum(float(number) * _UNITS[unit] for number, unit in _DURATION.findall(text))

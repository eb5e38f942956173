"""Parse Go durations."""

from __future__ import annotations

import re

# Go accepts both the micro sign and the Greek letter mu.
_UNITS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_DURATION = re.compile(r"([0-9]+(?:\.[0-9]*)?|\.[0-9]+)(ns|[uµμ]s|ms|s|m|h)")


def duration(text: str) -> float:
    """Convert a Go duration such as ``1h30m`` to seconds. Raises ValueError, also for a negative one."""
    if text in ("0", "+0", "-0"):  # the only number that needs no unit
        return 0.0
    if not re.fullmatch(rf"\+?(?:{_DURATION.pattern})+", text):
        raise ValueError(f'the duration "{text[:40]}" is not of the form 1h30m')
    return sum(float(number) * _UNITS[unit] for number, unit in _DURATION.findall(text))

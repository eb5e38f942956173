"""Parse the durations of flags, and convert them to the form that servers accept."""

from __future__ import annotations

import re

from antctl.errors import CommandError


def duration(text: str, flag: str = "-t, --timeout") -> float:
    """Seconds of a duration such as ``10s``, ``1m30s`` or ``2d``. Raises CommandError."""
    units = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
    if text in ("0", "+0", "-0"):
        return 0.0
    match = re.fullmatch(r"([-+]?)((?:(?:\d+\.?\d*|\.\d+)(?:ns|us|µs|ms|s|m|h|d))+)", text)
    if match is None:
        problem = "missing unit in duration" if re.fullmatch(r"[-+]?[\d.]+", text) else "invalid duration"
        raise CommandError(f'invalid argument "{text}" for "{flag}" flag: time: {problem} "{text}"')
    total = sum(
        float(number) * units[unit]
        for number, unit in re.findall(r"(\d+\.?\d*|\.\d+)(ns|us|µs|ms|s|m|h|d)", match[2])
    )
    if total >= 2**63 / 1e9:  # Go's limit, and that of sockets
        raise CommandError(f'invalid argument "{text}" for "{flag}" flag: time: invalid duration "{text}"')
    return -total if match[1] == "-" else total


def go_duration(text: str, flag: str = "-t, --timeout") -> str:
    """Validate a duration and return it as servers read it: Go has no unit for days. Raises CommandError."""
    seconds = duration(text, flag)
    return f"{seconds:.0f}s" if "d" in text else text

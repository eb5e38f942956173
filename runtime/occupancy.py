"""Decide when a table or an address range counts as nearly full, or as full."""

from __future__ import annotations

from runtime.health import Severity

NEARLY_FULL = 0.9
_HYSTERESIS = 0.05


class Occupancy:
    """The level of one table or range. It falls later than it rises, so that a finding does not flap."""

    def __init__(self, *, tolerance: float = 0.0) -> None:
        """``tolerance`` is the share that may be free in a full table, because entries keep expiring."""
        self.severity: Severity | None = None  # None while there is enough room
        self._tolerance = tolerance

    def update(self, used: int, limit: int) -> Severity | None:
        """Record a measurement, and return the new level. A limit of 0 means unlimited."""
        full, nearly_full = 1 - self._tolerance, NEARLY_FULL
        if self.severity is not None:
            nearly_full -= _HYSTERESIS
        if self.severity is Severity.FAILURE and self._tolerance:
            full -= _HYSTERESIS
        share = used / limit if limit else 0.0
        self.severity = None
        if share >= nearly_full:
            self.severity = Severity.FAILURE if share >= full else Severity.WARNING
        return self.severity


def describe(severity: Severity, consequence: str) -> str:
    """Return the predicate of a sentence about a table or range at this level."""
    return f"is full, so {consequence}" if severity is Severity.FAILURE else "is nearly full"

"""Estimate for how long agents will keep connecting, so that the connected ones can postpone reports."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import Final

from apis.controlplane.holds import MAX_POSTPONEMENT
from runtime.loopclock import loop_time

WINDOW: Final = 5.0  # seconds over which arrivals are counted
MANY: Final = 150  # Nodes within the window; fewer are no load, such as those of a rolling update


class Arrivals:
    """``absent`` returns the number of Nodes from whose agents no replica has heard."""

    def __init__(self, absent: Callable[[], int]) -> None:
        self._absent = absent
        self._recent = OrderedDict[str, float]()  # by Node, so that one agent cannot pose as many

    def note(self, node: str) -> None:
        """Record that a Node's agent has opened its watch."""
        self._recent[node] = loop_time()
        self._recent.move_to_end(node)

    def remaining_seconds(self) -> int:
        """Return how long the absent agents will take at the current rate, or 0 if few are arriving."""
        now = loop_time()
        while self._recent and self._oldest() < now - WINDOW:
            self._recent.popitem(last=False)
        if len(self._recent) < MANY:
            return 0
        seconds_each = (now - self._oldest()) / len(self._recent)
        return int(min(WINDOW + seconds_each * max(0, self._absent()), MAX_POSTPONEMENT))

    def _oldest(self) -> float:
        return next(iter(self._recent.values()))

"""Record the repairs of a bridge that another program has changed."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator

from runtime import health, log
from runtime.loopclock import loop_time
from runtime.text import abbreviate

logger = log.get(__name__)

QUIET = 120.0  # seconds without a repair that end a series of repairs
REPEATED = 3  # repairs in a series before it is a finding


class Repairs:
    """The repairs of one bridge. Each of ``listeners`` gets the bridge's name and the changed parts."""

    def __init__(self, bridge: str) -> None:
        self.bridge = bridge
        self.listeners: list[Callable[[str, Collection[str]], None]] = []
        self._count = 0
        self._first = self._last = float("-inf")

    def record(self, parts: Collection[str]) -> None:
        """Record a repair of ``parts``, such as "groups" or "table Output"."""
        logger.warning(
            "Another process has changed %s (%s): restored it", self.bridge, abbreviate(sorted(parts))
        )
        now = loop_time()
        if now - self._last > QUIET:
            self._first, self._count = now, 0
        self._last = now
        self._count += 1
        for listener in self.listeners:
            listener(self.bridge, parts)

    def findings(self) -> Iterator[health.Finding]:
        lasting = self._count >= REPEATED and self._last - self._first >= health.LASTING
        if lasting and loop_time() - self._last <= QUIET:
            yield health.Finding(
                "flow-repair",
                f"Another program keeps changing the flows, groups or meters of {self.bridge}. "
                "Until the agent has undone each change, traffic may be lost or bypass policies.",
                "Stop the script or OpenFlow controller that changes the bridge. "
                "The Node's OpenFlowStateRepaired Events name the tables. "
                f"This report ends {QUIET:.0f} s after the last change.",
            )

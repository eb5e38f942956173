"""Count errors in incoming records, and log each kind at most once a minute."""

from __future__ import annotations

import time

from runtime import log

logger = log.get(__name__)

QUIET_SECONDS = 60.0
KINDS = ("malformed", "template", "lost", "connection", "collector", "unpaired", "evicted", "clock")


class Incidents:
    def __init__(self) -> None:
        self.counts = dict.fromkeys(KINDS, 0)
        self._quiet_until: dict[tuple[str, str], float] = {}

    @property
    def dropped(self) -> int:
        """The number of dropped records. An unreadable message counts as one."""
        return self.counts["malformed"] + self.counts["template"] + self.counts["lost"]

    def note(self, kind: str, text: str, *values: object, count: int = 1, topic: str = "") -> None:
        """Count and log an incident. Each ``topic``, from a small fixed set, is rate-limited separately."""
        self.counts[kind] += count
        if (now := time.monotonic()) >= self._quiet_until.get((kind, topic), 0):
            self._quiet_until[kind, topic] = now + QUIET_SECONDS
            logger.warning(f"{text} (%s: %d so far)", *values, kind, self.counts[kind])

"""What goes wrong with incoming records: each time counted, and logged once a minute for each kind."""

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
        """A message that cannot be read counts as one record."""
        return self.counts["malformed"] + self.counts["template"] + self.counts["lost"]

    def note(self, kind: str, text: str, *values: object, count: int = 1, topic: str = "") -> None:
        """``topic``: one of a few, each of which is logged by itself."""
        self.counts[kind] += count
        if (now := time.monotonic()) >= self._quiet_until.get((kind, topic), 0):
            self._quiet_until[kind, topic] = now + QUIET_SECONDS
            logger.warning(f"{text} (%s: %d so far)", *values, kind, self.counts[kind])

"""Generate resourceVersions from one counter shared by all stores of a process.

The high bits hold the process's start time, so versions keep increasing across restarts and an earlier
process's versions are recognizable. They stay below 2^63, because client-go sometimes parses them as signed.

Replicas that start together have nearly equal counters. A random number in the low bits keeps each from
accepting another's versions.
"""

from __future__ import annotations

import secrets
import time

COUNTER_BITS = 26
"""The width of the change counter. An overflow carries into the start time, which preserves the order."""

EPOCHS_PER_SECOND = 32
"""The resolution of the start time in a version. Its 37 bits last until the year 2106."""

REPLICA_BITS = 16
"""The low bits of the counter that identify the replica. The rest allow 32,000 changes a second on
average.
"""


class Versions:
    """Allocates increasing resourceVersions, ``step`` apart. Not thread-safe.

    Pass ``epoch`` only if there are no replicas; ``step`` is then 1.
    """

    def __init__(self, epoch: int | None = None) -> None:
        self.step = 1
        own = 0
        if epoch is None:
            epoch = int(time.time() * EPOCHS_PER_SECOND)
            self.step = 1 << REPLICA_BITS
            own = secrets.randbelow(self.step)
        self.base = (epoch << COUNTER_BITS) + own
        self.current = self.base

    @property
    def upcoming(self) -> int:
        """The version that `next` will return."""
        return self.current + self.step

    def next(self) -> int:
        self.current = self.upcoming
        return self.current

    def owns(self, version: int) -> bool:
        """Whether this process has handed out the version (or started with it)."""
        return self.base <= version <= self.current and (version - self.base) % self.step == 0


def parse_version(text: str) -> int | None:
    """Parse a resourceVersion. Returns 0 if it is empty and None if it is invalid."""
    if not text:
        return 0
    if not text.isascii() or not text.isdigit() or len(text) > 20:
        return None
    return int(text)

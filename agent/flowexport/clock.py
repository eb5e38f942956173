"""All moments here are those of the monotonic clock, so that setting the time confuses no timeout and no
name. Only the kernel's timestamps and the records have the time of day."""

from __future__ import annotations

import time

_epoch = 0.0


def epoch() -> float:
    """The time of day less the monotonic clock. It stays exactly the same until the time is set."""
    global _epoch
    before, wall, after = time.monotonic(), time.time(), time.monotonic()
    if not wall - after - 1e-4 <= _epoch <= wall - before + 1e-4:
        _epoch = wall - after
    return _epoch

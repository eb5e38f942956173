"""Convert between monotonic and wall-clock time. The exporter uses monotonic time, so that clock changes
affect no timeout or lookup; only kernel timestamps and exported records use the wall clock.
"""

from __future__ import annotations

import time

_epoch = 0.0


def epoch() -> float:
    """Return wall-clock time minus monotonic time. The value is constant until the clock is set."""
    global _epoch
    before, wall, after = time.monotonic(), time.time(), time.monotonic()
    if not wall - after - 1e-4 <= _epoch <= wall - before + 1e-4:
        _epoch = wall - after
    return _epoch

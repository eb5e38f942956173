"""The clock of the event loop's timers, for back-off and expiry."""

from __future__ import annotations

import sys
import time


def loop_time() -> float:
    """Return the running event loop's time, or ``time.monotonic()`` outside a loop.

    Tests replace this clock with virtual time. uvloop updates it once per iteration, in milliseconds, so do
    not use it to measure how long code runs.
    """
    try:
        # Most antctl commands have no loop, and importing asyncio would slow their start.
        return float(sys.modules["asyncio"].get_running_loop().time())
    except (KeyError, RuntimeError):
        return time.monotonic()

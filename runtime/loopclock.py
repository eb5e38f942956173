"""The clock of the event loop's timers, for back-off and expiry."""

from __future__ import annotations

import asyncio
import time


def loop_time() -> float:
    """Return the running event loop's time, or ``time.monotonic()`` outside a loop.

    Tests replace this clock with virtual time. uvloop updates it once per iteration, in milliseconds, so do
    not use it to measure how long code runs.
    """
    try:
        return asyncio.get_running_loop().time()
    except RuntimeError:
        return time.monotonic()

"""Check how run time scales with input size, independently of the machine's speed."""

from __future__ import annotations

import gc
import math
import time
from collections.abc import Callable

TIMES = 8
ATTEMPTS = 5


def grows_linearly(prepare: Callable[[int], Callable[[], object]], size: int) -> bool:
    """Return whether 8 times the size takes about 8 times the CPU time, rather than 64 times.

    ``prepare(size)`` returns the function to time. The fastest of several runs counts, to tolerate load.
    """
    small = min(_seconds(prepare(size)) for _ in range(3))
    large = math.inf
    for _ in range(ATTEMPTS):
        large = min(large, _seconds(prepare(TIMES * size)))
        if large < 2.5 * TIMES * small:
            return True
        small = min(small, _seconds(prepare(size)))
    return False


def _seconds(work: Callable[[], object]) -> float:
    gc.collect()
    gc.disable()  # collection time depends on the heap size, not on the work
    try:
        began = time.thread_time()
        work()
        return time.thread_time() - began
    finally:
        gc.enable()

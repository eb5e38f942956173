"""The garbage collection policy of all processes. No other module uses ``gc``; ruff enforces that.

A full collection visits every object and blocks the event loop meanwhile. Most of a daemon's objects (code,
rules, groups, flows) live long and form no cycles, so reference counting frees them. Therefore, whenever many
objects have survived a full collection, they are frozen, and later collections skip them.

A frozen cycle that later becomes garbage, such as a connection, would leak. So all objects are unfrozen after
THAW_AFTER freezes: one long collection for every ten million long-lived objects. Code that creates many
short-lived cycles must run within ``temporary_cycles``.
"""

from __future__ import annotations

import gc  # noqa: TID251
import threading
from collections.abc import Iterator
from contextlib import contextmanager

THRESHOLDS = (2_000, 1, 1)  # a full collection after some 14,000 new objects
MANY = 10_000
THAW_AFTER = 1_000
_OLDEST = 2

_lock = threading.RLock()
_pauses: list[bool] = []  # for each active pause: whether collection was enabled before it
_temporary: list[None] = []  # one item for each active ``temporary_cycles``


def configure_gc() -> None:
    """Tune garbage collection for short pauses in a daemon, and exempt all existing objects from it."""
    freezes = 0

    def collected(phase: str, info: dict[str, int]) -> None:
        nonlocal freezes
        if phase == "stop" and info["generation"] == _OLDEST and _should_freeze():
            freezes += 1
            if freezes % THAW_AFTER:
                gc.freeze()
            else:
                gc.unfreeze()

    gc.freeze()
    gc.set_threshold(*THRESHOLDS)
    gc.callbacks.append(collected)
    gc.enable()


def collect_rarely() -> None:
    """Collect garbage rarely, for throughput in antctl and the lab's API, which create few
    cycles.
    """
    gc.set_threshold(100_000, 50, 1000)


def disable() -> None:
    """Stop collecting, in a helper process that is short-lived or creates no cycles."""
    gc.disable()


def freeze() -> None:
    """Exclude all existing objects from collections. Call it only when a process starts or exits."""
    gc.freeze()


@contextmanager
def paused() -> Iterator[None]:
    """Suspend collections. If pauses of several tasks or threads overlap, the last to end resumes them."""
    with _lock:
        _pauses.append(gc.isenabled())
        gc.disable()
    try:
        yield
    finally:
        with _lock:
            if _pauses.pop():
                gc.enable()


@contextmanager
def temporary_cycles() -> Iterator[None]:
    """Postpone freezing, so that the cycles which this block creates and drops can be collected."""
    _temporary.append(None)
    try:
        yield
    finally:
        _temporary.pop()


@contextmanager
def loading() -> Iterator[None]:
    """Suspend collections while a process loads its modules or initial state, then freeze the result."""
    with paused():
        yield
        freeze()


def between_slices() -> None:
    """Collect between two slices of long work, if many young objects have accumulated.

    Python counts allocations minus deallocations, so it starts no collection while new objects replace old
    ones. The next collection would then have to visit all of them."""
    if _is_ours() and _count(0) > 2 * THRESHOLDS[0]:
        _collect()


async def collect_ahead(period: float = 0.25) -> None:
    """Collect on a timer, which mostly finds the process idle. Runs until it is cancelled.

    Python itself collects during allocations, which delays the change that is being processed."""
    import asyncio  # imported lazily: commands load this module before handling SIGTERM

    while True:
        await asyncio.sleep(period)
        if _is_ours() and gc.get_count()[0] > THRESHOLDS[0] // 2:
            _collect()


def _is_ours() -> bool:
    return gc.isenabled() and gc.get_threshold() == THRESHOLDS


def _collect() -> None:
    gc.collect(_OLDEST - 1)
    # Collect fully only if a freeze will follow; otherwise a few long lists would be rescanned each time.
    if _should_freeze():
        gc.collect()


def _should_freeze() -> bool:
    return not _temporary and _count(_OLDEST) >= MANY


def _count(generation: int) -> int:
    """Count a generation's objects in one C call, so that no other thread runs.

    The temporary list may reference a tuple that another thread is building; resizing it raises SystemError.
    """
    return sum(map(len, map(gc.get_objects, (generation,))))

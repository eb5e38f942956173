"""Keeps Python's garbage collections short, however much a daemon knows.

A full collection walks through every object while the event loop stands still. But what a daemon has much of
(code, rules, groups, flows) lives long and forms no cycles: it is freed by its reference counts. So
whenever many objects have survived a full collection, they are frozen, and later collections pass them over.

A cycle that is frozen and dies afterwards, such as a connection, would stay for ever. Hence everything is
looked at again after THAW_AFTER freezes: one long collection for each ten million objects that grew old.
"""

from __future__ import annotations

import gc

THRESHOLDS = (2_000, 1, 1)  # a full collection after some 14,000 new objects
MANY = 10_000
THAW_AFTER = 1_000
_OLDEST = 2


def keep_collections_short() -> None:
    """From now on, for the whole process. What is there by now is frozen."""
    freezes = 0

    def collected(phase: str, info: dict[str, int]) -> None:
        nonlocal freezes
        if phase == "stop" and info["generation"] == _OLDEST and _count(_OLDEST) >= MANY:
            freezes += 1
            if freezes % THAW_AFTER:
                gc.freeze()
            else:
                gc.unfreeze()

    gc.freeze()
    gc.set_threshold(*THRESHOLDS)
    gc.callbacks.append(collected)
    gc.enable()


def between_slices() -> None:
    """For long work. Python counts objects made less objects freed: where new ones replace old ones no
    collection comes, and the next would find them all."""
    if _is_ours() and _count(0) > 2 * THRESHOLDS[0]:
        _collect()


async def collect_ahead(period: float = 0.25) -> None:
    """For ever. Left to itself, Python collects while objects are made: always in the middle of some change
    that somebody waits for. A clock mostly finds the process idle."""
    import asyncio  # commands import this module before they heed SIGTERM

    while True:
        await asyncio.sleep(period)
        if _is_ours() and gc.get_count()[0] > THRESHOLDS[0] // 2:
            _collect()


def _is_ours() -> bool:
    return gc.isenabled() and gc.get_threshold() == THRESHOLDS


def _collect() -> None:
    gc.collect(_OLDEST - 1)
    # Only if it ends in a freeze: a few long lists would else be walked through again and again.
    if _count(_OLDEST) >= MANY:
        gc.collect()


def _count(generation: int) -> int:
    """In one call, during which no other thread runs. The list may refer to a tuple that one is filling, and
    that tuple could then not grow: SystemError."""
    return sum(map(len, map(gc.get_objects, (generation,))))

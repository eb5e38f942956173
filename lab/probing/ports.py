"""Allocate source ports that no probe in any process has used recently.

Conntrack entries outlive a flow by seconds to minutes, and matching packets bypass policy. Probers reserve
blocks of ports from a counter file shared across the lab. Within its blocks, a prober counts per source,
since two Pods can use the same port.
"""

from __future__ import annotations

import fcntl
import itertools
import os
import random
from pathlib import Path

FIRST, LAST = 20_000, 60_000
BLOCK = 250
_blocks = itertools.count(random.randrange((LAST - FIRST) // BLOCK))


class SourcePorts:
    """Allocates source ports from the counter file at ``path``, or from a per-process counter."""

    def __init__(self, path: Path | None = None) -> None:
        self._path = path
        self._blocks: list[int] = []  # first port of each block that is ours
        self._used: dict[str, int] = {}  # source → how many ports it has had

    def take(self, source: str) -> int:
        count = self._used.get(source, 0)
        self._used[source] = count + 1
        block, offset = divmod(count, BLOCK)
        while len(self._blocks) <= block:
            self._blocks.append(self._reserve())
        return self._blocks[block] + offset

    def _reserve(self) -> int:
        if self._path is None:
            return FIRST + next(_blocks) * BLOCK % (LAST - FIRST)
        descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            text = os.read(descriptor, 16)
            start = int(text) if text.strip().isdigit() else FIRST
            os.pwrite(descriptor, b"%-8d" % _after(start), 0)
            return start
        finally:
            os.close(descriptor)


def _after(start: int) -> int:
    return start + BLOCK if start + 2 * BLOCK <= LAST else FIRST

"""The processes that a test's aggregator has started."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path


def command_line(pid: int) -> str:
    """Empty once it has ended."""
    with suppress(OSError):
        return Path(f"/proc/{pid}/cmdline").read_text(errors="replace").replace("\0", " ")
    return ""


def children(words: str, parent: int = 0) -> set[int]:
    found: set[int] = set()
    for path in Path(f"/proc/{parent or os.getpid()}/task").glob("*/children"):
        with suppress(OSError):
            found.update(map(int, path.read_text().split()))
    return {pid for pid in found if words in command_line(pid)}

"""The processes that a test's aggregator has started."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path


def children(module: str) -> set[int]:
    found = set()
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            ours = (path / "stat").read_text().rpartition(")")[2].split()[1] == Path(
                "/proc/self"
            ).resolve().name
            if ours and module.encode() in (path / "cmdline").read_bytes():
                found.add(int(path.name))
    return found

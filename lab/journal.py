"""A write-ahead journal of the resources that a lab creates outside its directory.

A lab can be killed at any point, so each resource is recorded first, as one JSON line, for ``antrea-lab
down``. Only network namespaces need this: links, taps and addresses disappear with them, and processes are
found by their token (see lab.processes).

A first ``netns NAME`` entry records the intent to create NAME; a second records its inode. A namespace with
that name but another inode does not belong to the lab.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

from runtime.files import replace_file


@dataclass(frozen=True, slots=True)
class Entry:
    kind: str  # "netns"
    name: str
    inode: int | None = None
    gone: bool = False


def _line(entry: Entry) -> bytes:
    return json.dumps(asdict(entry)).encode() + b"\n"


class Journal:
    """An append-only record of created resources. The supervisor and each kubelet have their own file."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def write(self, entry: Entry) -> None:
        # O_APPEND makes one short write one line, even when two processes write at the same time.
        descriptor = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        try:
            os.write(descriptor, _line(entry))
        finally:
            os.close(descriptor)

    def entries(self) -> Iterator[Entry]:
        """Yield all entries, skipping a line truncated by a crash (its resource was never created)."""
        if not self.path.exists():
            return
        for line in self.path.read_text().splitlines():
            try:
                yield Entry(**json.loads(line))
            except (ValueError, TypeError):
                continue

    def remaining(self) -> dict[tuple[str, str], Entry]:
        """Return the resources that may still exist, keyed by (kind, name)."""
        found: dict[tuple[str, str], Entry] = {}
        for entry in self.entries():
            key = (entry.kind, entry.name)
            if entry.gone:
                found.pop(key, None)
            else:
                found[key] = entry
        return found

    def compact(self) -> None:
        """Drop the entries of removed resources, so that Pod churn does not grow the file."""
        replace_file(self.path, b"".join(map(_line, self.remaining().values())), 0o600)

"""A tiny tmpfs in a test's directory, for disk-full tests."""

from __future__ import annotations

import resource
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

PAGE = 4096


class SmallDisk:
    def __init__(self, path: Path) -> None:
        self.path = path
        self._ballast = path / "ballast"

    def fill(self) -> None:
        """Use up all free pages. Existing files can still grow within their last page."""
        with self._ballast.open("ab", buffering=0) as file:
            try:
                while file.write(b"\0" * PAGE):
                    pass
            except OSError:
                return

    def empty(self) -> None:
        self._ballast.unlink(missing_ok=True)


@contextmanager
def file_size_limit(size: int, pid: int = 0) -> Iterator[None]:
    """Make a Python process, by default this one, fail to write past ``size`` bytes of any file."""
    before = resource.prlimit(pid, resource.RLIMIT_FSIZE)
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (size, before[1]))
    try:
        yield
    finally:
        resource.prlimit(pid, resource.RLIMIT_FSIZE, before)


@contextmanager
def small_disk(path: Path, pages: int = 64) -> Iterator[SmallDisk]:
    """Create ``path`` and mount a small tmpfs on it. Needs root."""
    path.mkdir(parents=True, exist_ok=True)
    subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size={pages * PAGE},mode=0700", "small", str(path)], check=True
    )
    try:
        yield SmallDisk(path)
    finally:
        subprocess.run(["umount", "--lazy", str(path)], check=True)

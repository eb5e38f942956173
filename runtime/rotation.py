"""Size-based log rotation. A rotated file's name includes the rotation time."""

from __future__ import annotations

import glob
import gzip
import os
import shutil
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from runtime.files import replacing

_DAY = 86400


@dataclass(frozen=True, slots=True)
class Rotation:
    """Log rotation settings. ``megabytes`` 0 means 100; ``backups`` or ``days`` 0 means no limit."""

    megabytes: int = 500
    backups: int = 3
    days: int = 28
    compress: bool = True


def old_files(path: Path) -> Iterator[Path]:
    """Return the rotated files of the log at ``path``."""
    return path.parent.glob(_pattern(path))


def _pattern(path: Path) -> str:
    return f"{glob.escape(path.stem)}-????-??-??T??-??-??.???{glob.escape(path.suffix)}*"


class RotatingFile:
    """A log file that is rotated by size. Its methods block and may raise OSError."""

    def __init__(self, path: Path, rotation: Rotation) -> None:
        self.path = path
        self._rotation = rotation
        self._limit = (rotation.megabytes or 100) << 20
        self._lock = threading.Lock()

    def append(self, data: bytes) -> bool:
        """Append data, and return whether the file was rotated first."""
        with self._lock:  # a flush that was given up may still be writing
            self.path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
            size = self.path.stat().st_size if self.path.exists() else 0
            rotated = size > 0 and size + len(data) > self._limit
            if rotated:
                now = time.time()
                stamp = (
                    time.strftime("%Y-%m-%dT%H-%M-%S", time.gmtime(now)) + f".{int(now * 1000) % 1000:03d}"
                )
                self.path.rename(self.path.with_name(f"{self.path.stem}-{stamp}{self.path.suffix}"))
            # Reopen for each write, so that a removed or renamed file is recreated.
            with open(self.path, "ab", buffering=0, opener=_private) as file:
                written = file.write(data) or 0
                if written != len(data):
                    file.truncate(file.tell() - written)  # leave no partial line
                    raise OSError("not enough space to write all lines")
        return rotated

    def tidy_up(self) -> None:
        """Removes old files that are too many or too old, and compresses the others."""
        rotation, now = self._rotation, time.time()
        for path in self.path.parent.glob("." + _pattern(self.path)):
            path.unlink()  # left by an interrupted compression
        found = sorted(old_files(self.path), reverse=True)
        for number, path in enumerate(found):
            too_many = rotation.backups and number >= rotation.backups
            if too_many or (rotation.days and now - path.stat().st_mtime > rotation.days * _DAY):
                path.unlink()
            elif rotation.compress and path.suffix != ".gz":
                _compress(path)


def _private(path: str, flags: int) -> int:
    """Open with mode 0600: traffic logs are sensitive. A FIFO without a reader fails instead of hanging."""
    return os.open(path, flags | os.O_NONBLOCK, 0o600)


def _compress(path: Path) -> None:
    with (
        path.open("rb") as source,
        replacing(f"{path}.gz", 0o600) as file,
        gzip.GzipFile(path.name, "wb", compresslevel=6, fileobj=file) as target,
    ):
        shutil.copyfileobj(source, target, 1 << 20)
    path.unlink()

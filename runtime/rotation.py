"""A log that is replaced when it is full. The old file keeps the time of its end in its name."""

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

_DAY = 86400


@dataclass(frozen=True, slots=True)
class Rotation:
    """0 megabytes mean 100; 0 old files or 0 days mean that none is removed for that reason."""

    megabytes: int = 500
    backups: int = 3
    days: int = 28
    compress: bool = True


def old_files(path: Path) -> Iterator[Path]:
    """What has been in the log ``path`` before, each with the time of its end in its name."""
    return path.parent.glob(_pattern(path))


def _pattern(path: Path) -> str:
    return f"{glob.escape(path.stem)}-????-??-??T??-??-??.???{glob.escape(path.suffix)}*"


class RotatingFile:
    """Its methods block, and raise OSError."""

    def __init__(self, path: Path, rotation: Rotation) -> None:
        self.path = path
        self._rotation = rotation
        self._limit = (rotation.megabytes or 100) << 20
        self._lock = threading.Lock()

    def append(self, data: bytes) -> bool:
        """Whether a new file was begun for these lines."""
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
            # Opened anew each time: whoever removes or renames the file gets a new one, not a lost one.
            with open(self.path, "ab", buffering=0, opener=_private) as file:
                written = file.write(data) or 0
                if written != len(data):
                    file.truncate(file.tell() - written)  # or the next line would go on where this one ends
                    raise OSError("there was room for a part of the lines only")
        return rotated

    def tidy_up(self) -> None:
        """Removes old files that are too many or too old, and compresses the others."""
        rotation, now = self._rotation, time.time()
        for path in self.path.parent.glob("." + _pattern(self.path)):
            path.unlink()  # a process was ended while it compressed
        found = sorted(old_files(self.path), reverse=True)
        for number, path in enumerate(found):
            too_many = rotation.backups and number >= rotation.backups
            if too_many or (rotation.days and now - path.stat().st_mtime > rotation.days * _DAY):
                path.unlink()
            elif rotation.compress and path.suffix != ".gz":
                _compress(path)


def _private(path: str, flags: int) -> int:
    """Who talks to whom is for the administrator only. A named pipe that nobody reads is an error: whoever
    waited for a reader could not be ended."""
    return os.open(path, flags | os.O_NONBLOCK, 0o600)


def _compress(path: Path) -> None:
    packed = path.with_name(f".{path.name}.gz")
    try:
        with (
            path.open("rb") as source,
            open(packed, "wb", opener=_private) as file,
            gzip.open(file, "wb", compresslevel=6) as target,
        ):
            shutil.copyfileobj(source, target, 1 << 20)
    except OSError:
        packed.unlink(missing_ok=True)
        raise
    packed.replace(path.with_name(f"{path.name}.gz"))
    path.unlink()

"""Write files that other processes may read at any time."""

from __future__ import annotations

import functools
import os
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import BufferedRandom
from pathlib import Path

_ABANDONED = 3600  # seconds without a write, after which a temporary file has no writer
# Releases up to 0.2.0 used .NAME.PID. Other programs may too, so only a writer of NAME removes such a file.
_TEMPORARY = re.compile(r"\..*\.antrea-[0-9a-f]{12}\.new|\.(?P<name>.+)\.[0-9]{1,7}")


def replace_file(path: Path | str, content: bytes, mode: int | None) -> None:
    """Replace a file atomically; see ``replacing``."""
    with replacing(path, mode) as file:
        file.write(content)


@contextmanager
def replacing(path: Path | str, mode: int | None) -> Iterator[BufferedRandom]:
    """Yield a file that replaces ``path`` if the block succeeds. The last writer wins. Raises OSError.

    The umask applies only if ``mode`` is None. The file is not synced, so a power failure can lose it.
    """
    directory, name = os.path.split(path)
    _remove_leftovers(directory, name)
    # Callers, also in earlier releases, clean up by the prefix or the suffix. A name has at most 255 bytes.
    temporary = os.path.join(directory, f".{name[:55]}.antrea-{os.urandom(6).hex()}.new")
    opener = functools.partial(os.open, mode=0o666 if mode is None else mode)
    try:
        with open(temporary, "x+b", opener=opener) as file:
            yield file
            file.flush()
            if mode and mode & ~os.fstat(file.fileno()).st_mode:  # some file systems refuse every chmod
                os.chmod(temporary, mode)
        os.replace(temporary, path)
    except BaseException as error:
        with suppress(OSError):
            os.unlink(temporary)
        if isinstance(error, OSError) and error.filename == temporary:
            error.filename = os.fspath(path)  # so that a repeated failure has the same message
        raise


def _remove_leftovers(directory: str, name: str) -> None:
    """Remove the temporary files of killed writers. Each directory is searched at most once an hour."""
    found = _find_leftovers(directory, time.monotonic() // _ABANDONED)
    for path in (*found.pop("", ()), *found.pop(name, ())):
        with suppress(OSError):
            if time.time() - os.lstat(path).st_mtime > _ABANDONED:
                os.unlink(path)


@functools.lru_cache
def _find_leftovers(directory: str, _period: float) -> dict[str, list[str]]:
    """Return temporary files by the name whose writer may remove them, or by "" if any writer may."""
    found: dict[str, list[str]] = {}
    with suppress(OSError):
        for entry in os.listdir(directory or "."):
            if match := _TEMPORARY.fullmatch(entry):
                found.setdefault(match["name"] or "", []).append(os.path.join(directory, entry))
    return found

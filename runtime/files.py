"""Write files that other processes may read at any time."""

from __future__ import annotations

import functools
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from io import BufferedRandom
from pathlib import Path

_ABANDONED = 3600  # seconds without a write, after which a temporary file has no writer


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
    _remove_leftovers(directory)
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


@functools.lru_cache
def _remove_leftovers(directory: str) -> None:
    """Remove the temporary files of killed writers, before this process first writes to the directory."""
    with suppress(OSError):
        for path in Path(directory).glob(".*.antrea-????????????.new"):
            if time.time() - path.lstat().st_mtime > _ABANDONED:
                path.unlink()

"""In-memory files, to keep keys off the disk when a library requires a path."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator

from runtime import syscalls


@contextlib.contextmanager
def temporary_path(data: bytes) -> Iterator[str]:
    """Yield the path of an in-memory file containing ``data``; fall back to a private temporary file."""
    if sys.platform == "linux" and os.path.isdir("/proc/self/fd"):
        with open(syscalls.memfd_create("key"), "wb", buffering=0) as file:
            file.write(data)
            yield f"/proc/self/fd/{file.fileno()}"
        return
    import tempfile  # imported lazily to save antctl 5 ms at startup

    with tempfile.NamedTemporaryFile(buffering=0) as temporary:
        temporary.write(data)
        yield temporary.name

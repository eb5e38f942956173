"""For libraries that read keys from files only: one in memory needs no disk, and leaves no trace."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator


@contextlib.contextmanager
def holding(data: bytes) -> Iterator[str]:
    """The path of such a file. Where the system has none, of a temporary one that only its owner reads."""
    if hasattr(os, "memfd_create") and os.path.isdir("/proc/self/fd"):
        with open(os.memfd_create("key"), "wb", buffering=0) as file:
            file.write(data)
            yield f"/proc/self/fd/{file.fileno()}"
        return
    import tempfile  # 5 ms of each start of antctl

    with tempfile.NamedTemporaryFile(buffering=0) as temporary:
        temporary.write(data)
        yield temporary.name

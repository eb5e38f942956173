"""The capture files on the Node's disk. Except for ``file_name``, these functions block."""

from __future__ import annotations

import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from apis import pcapng
from apis.kubernetes.meta import ObjectMeta

SUFFIX = ".pcapng"
_NAME_MAX = 255


def file_name(metadata: ObjectMeta) -> str:
    name = metadata.name + SUFFIX
    return name if len(name) <= _NAME_MAX else f"{metadata.name[:200]}_{metadata.uid}{SUFFIX}"


def prepare(path: Path) -> None:
    """Create the file's directory, and remove an earlier file of that name. Raises OSError."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.parent.stat().st_uid != os.geteuid():
        raise PermissionError(f"{path.parent} belongs to another user: change packetCapture.directory")
    path.unlink(missing_ok=True)


def remove_others(directory: Path, keep: Collection[str]) -> None:
    """Remove all capture files except those named. Raises OSError."""
    for path in directory.glob(f"*{SUFFIX}"):
        if path.name not in keep:
            path.unlink(missing_ok=True)


def size(path: Path) -> int:
    return path.stat().st_size if path.is_file() else 0


def repair(path: Path) -> int:
    """Cut an interrupted file after its last whole block. Return its number of packets."""
    length = packets = 0
    with suppress(OSError), path.open("r+b") as file:
        with suppress(ValueError):
            for block in pcapng.split(iter(lambda: file.read(1 << 16), b"")):
                length += len(block)
                packets += pcapng.is_packet(block)
        file.truncate(length)
    return packets

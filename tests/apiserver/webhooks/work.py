"""What tests give to a worker process. That imports this module within its limits of time and memory, so
nothing here imports pytest or a server."""

from __future__ import annotations

import os
import threading
from typing import Any

MIB = 1024 * 1024


def rename(item: dict[str, Any], wanted: str) -> dict[str, Any]:
    item["renamed"] = True
    return item


def tell_where(item: dict[str, Any], wanted: str) -> dict[str, Any]:
    return {"process": os.getpid(), "thread": threading.get_ident()}


def reverse(data: bytes) -> bytes:
    return data[::-1]


def refuse(data: bytes) -> bytes:
    raise ValueError(f"{data.decode()} is no good")


def fill_memory(_data: bytes) -> bytes:
    return bytes(200 * MIB)


def never_end(_data: bytes) -> bytes:
    while True:
        pass


def end_at_once(_data: bytes) -> bytes:
    os._exit(7)

"""A list in a JSON file: ``{"version": 1, "items": [...], "crc32": 0}``."""

from __future__ import annotations

import asyncio
import os
import zlib
from collections.abc import Callable
from pathlib import Path
from typing import Any, Generic, Literal, TypeVar

import msgspec

from runtime.files import replacing

T = TypeVar("T")


class _Content(msgspec.Struct):
    version: Literal[1]
    items: list[Any]
    crc32: int  # of the encoded items


def _checksum(items: list[Any]) -> int:
    return zlib.crc32(msgspec.json.encode(items))


class StateFile(Generic[T]):
    def __init__(self, path: Path, kind: type[T], *, durable: bool = False) -> None:
        """With ``durable``, a saved list survives a power failure."""
        self.path = path
        self._durable = durable
        self._kind = kind
        self._writing = asyncio.Lock()

    async def load(self) -> list[T]:
        """Return the items, or none if the file does not exist. Raises ValueError."""
        try:
            content = msgspec.json.decode(await asyncio.to_thread(self.path.read_bytes), type=_Content)
            if content.crc32 != _checksum(content.items):
                raise ValueError("its checksum is wrong")
            return [msgspec.convert(item, self._kind) for item in content.items]
        except FileNotFoundError:
            return []
        except (OSError, ValueError, msgspec.DecodeError, RecursionError) as error:
            raise ValueError(f"Failed to read {self.path}: {error}") from error

    async def save(self, current: Callable[[], list[T]]) -> list[T]:
        """Write and return the items that are current when earlier writes have ended. Raises OSError."""
        async with self._writing:
            items = current()
            await asyncio.to_thread(self._write, items)
            return items

    def _write(self, items: list[T]) -> None:
        with replacing(self.path, 0o600) as file:
            file.write(msgspec.json.encode(_Content(1, items, _checksum(items))))
            if self._durable:
                file.flush()
                os.fsync(file.fileno())
        if self._durable:
            directory = os.open(self.path.parent, os.O_RDONLY | os.O_DIRECTORY)
            try:
                os.fsync(directory)
            finally:
                os.close(directory)

"""Wrappers around runtime.manifestfiles that raise LabError."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from lab.errors import LabError
from runtime import manifestfiles
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

__all__ = ["Document", "parse", "read", "read_stream"]


@contextmanager
def _raise_as_lab_error() -> Iterator[None]:
    try:
        yield
    except UserFileError as error:
        raise LabError(str(error)) from None


def read(paths: Iterable[Path], *, below: bool = False) -> list[tuple[Path, Document]]:
    with _raise_as_lab_error():
        return manifestfiles.read(paths, below=below)


def read_stream(stream: BinaryIO, source: str) -> list[Document]:
    with _raise_as_lab_error():
        return manifestfiles.read_stream(stream, source)


def parse(text: str, source: str) -> list[Document]:
    with _raise_as_lab_error():
        return manifestfiles.parse(text, source)

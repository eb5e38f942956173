"""Read user-written files: manifests, kubeconfigs, configuration and lists of names.

All such files go through this module. It accepts UTF-8 with or without a BOM, UTF-16, Windows-1252 and any
line endings. Errors name the file, the reason and, unless obvious, the remedy.
"""

from __future__ import annotations

import codecs
import errno
import json
import os
import re
import select
import stat
from pathlib import Path
from typing import Any, BinaryIO

SETTINGS = 1 << 20
"""The maximum size in bytes of a configuration file, a kubeconfig or a list of names."""
MANIFESTS = 64 << 20
"""The maximum size in bytes of a manifest file."""
PATIENCE = 10.0  # seconds to wait for the first byte of a named pipe, which may have no writer

_FOREIGN = (
    (b"PK\x03\x04", "a zip archive or a document of an office program"),
    (b"\xd0\xcf\x11\xe0", "a document of an office program"),
    (b"\x1f\x8b", "compressed"),
    (b"%PDF", "a PDF"),
    (b"{\\rtf", "formatted text (RTF)"),
)
_WEB_PAGE = ("<!doctype html", "<html")
_SPACE = re.compile(r"\s*")
_HALF = re.compile(r"\\u[dD][89a-fA-F]")  # an escaped UTF-16 surrogate


class UserFileError(Exception):
    """A file is unusable. The message is one line, starts with its name and has no final period."""

    def __str__(self) -> str:
        return super().__str__().replace("\n", "\\n")


def read(path: str | Path, limit: int = SETTINGS) -> str:
    """The text of a file. Raises UserFileError; its cause is the OSError, if there was one."""
    try:
        with open(path, "rb", opener=_open) as file:
            return read_stream(file, str(path), limit)
    except OSError as error:
        reason = os.strerror(error.errno) if error.errno else str(error)
        remedy = ": name a file in it" if error.errno == errno.EISDIR else ""
        raise UserFileError(f"{path} cannot be read: {reason}{remedy}") from error


def _open(path: str, flags: int) -> int:
    if not stat.S_ISFIFO(os.lstat(path).st_mode):
        return os.open(path, flags)
    descriptor = os.open(path, flags | os.O_NONBLOCK)
    waiting = select.poll()
    waiting.register(descriptor, select.POLLIN)
    if not waiting.poll(PATIENCE * 1000):
        os.close(descriptor)
        raise UserFileError(f"{path} is a pipe without a writer: name a file")
    os.set_blocking(descriptor, True)
    return descriptor


def read_stream(file: BinaryIO, source: str, limit: int = SETTINGS) -> str:
    """Return the text of an open file, such as standard input. Raises UserFileError."""
    raw = file.read(limit + 1)
    if len(raw) > limit:
        size = f"{limit >> 20} MB"
        raise UserFileError(
            f"{source} is larger than {size}: split it, or check that it is the file you mean"
        )
    return decode(raw, source)


def decode(raw: bytes, source: str) -> str:
    """Detect the encoding and return the text without byte order marks. Raises UserFileError."""
    for beginning, what in _FOREIGN:
        if raw.startswith(beginning):
            raise UserFileError(f"{source} is {what}: save it as plain text")
    text = _decode(raw, source)
    if "\0" in text:
        raise UserFileError(f"{source} is no text: save it as UTF-8")
    if text[:200].lstrip().lower().startswith(_WEB_PAGE):
        raise UserFileError(f"{source} is a web page: download the file itself (its raw form)")
    # Concatenated files have BOMs in the middle.
    return text.removeprefix("\ufeff").replace("\n\ufeff", "\n")


def _decode(raw: bytes, source: str) -> str:
    try:
        if raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
            return raw.decode("utf-16")
        if raw[1:2] == b"\0" and raw[:1] != b"\0":  # no BOM: assume that the first character is ASCII
            return raw.decode("utf-16-le")
        if raw[:1] == b"\0" and raw[1:2] != b"\0":
            return raw.decode("utf-16-be")
    except UnicodeDecodeError as error:
        raise UserFileError(f"{source} begins like UTF-16 and is not: save it as UTF-8") from error
    try:
        return raw.decode("utf-8")
    except UnicodeDecodeError as broken:
        line = raw.count(b"\n", 0, broken.start) + 1
        try:
            text = raw.decode("cp1252")
        except UnicodeDecodeError as error:
            raise UserFileError(f"{source} is not UTF-8 text (line {line}): save it as UTF-8") from error
        from runtime import log  # imported lazily, to keep antctl's startup fast

        log.get("runtime.userfiles").warning(
            "%s is not UTF-8 (line %d) and is read as Windows-1252: save it as UTF-8 if letters are wrong",
            source,
            line,
        )
        return text


def document(text: str, source: str, *, strict: bool = False, verbatim: bool = False) -> Any:
    """Parse a single YAML or JSON document; return None for empty text. Raises UserFileError.

    For the options, see `yamltext.single`.
    """
    from runtime import yamltext  # imported lazily to save 8 ms and 2 MB

    try:
        return yamltext.single(text, strict=strict, verbatim=verbatim)
    except yamltext.YAMLError as error:
        raise UserFileError(f"{source} is not valid YAML: {error}") from error


def documents(text: str, source: str, *, strict: bool = False, separated: bool = False) -> list[Any]:
    """All documents of the text, YAML or JSON, without empty ones. For the options, see
    `yamltext.documents`. Raises UserFileError."""
    complaint = None
    if text.lstrip()[:1] == "{":
        import msgspec

        try:
            return [msgspec.json.decode(text)]  # a hundred times faster: large clusters are loaded from JSON
        except (msgspec.MsgspecError, UnicodeError, RecursionError):
            pass
        try:
            return _parse_concatenated_json(text)
        except json.JSONDecodeError as error:
            complaint = error
        except (ValueError, RecursionError):
            pass
    from runtime import yamltext

    try:
        return [
            each for each in yamltext.documents(text, strict=strict, separated=separated) if each is not None
        ]
    except yamltext.YAMLError as error:
        if complaint is not None and text.lstrip()[1:].lstrip()[:1] in ('"', "}"):
            where = f"line {complaint.lineno}, column {complaint.colno}"
            raise UserFileError(f"{source} is not valid JSON: {where}: {complaint.msg}") from error
        raise UserFileError(f"{source} is not valid YAML: {error}") from error


def _parse_concatenated_json(text: str) -> list[Any]:
    """Parse concatenated JSON values, optionally separated by whitespace."""
    decoder = json.JSONDecoder(parse_constant=_no_constant)
    found, position = [], _past_space(text, 0)
    while position < len(text):
        value, position = decoder.raw_decode(text, position)
        found.append(value)
        position = _past_space(text, position)
    if _HALF.search(text):
        json.dumps(found, ensure_ascii=False).encode()  # raises UnicodeError for a lone surrogate
    return found


def _past_space(text: str, position: int) -> int:
    match = _SPACE.match(text, position)
    return match.end() if match else position


def _no_constant(name: str) -> Any:
    raise ValueError(name)

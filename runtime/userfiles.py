"""Files that people write: manifests, kubeconfigs, configuration, lists of names.

They come from editors, spreadsheets, PowerShell and web pages: in UTF-8 with or without a mark at the
beginning, in UTF-16, in an older encoding, with any line ends. They are read here, by everything that reads
any. What cannot be used is refused with the file's name, the reason and, where it is not plain, the remedy.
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
"""Most bytes of a configuration, a kubeconfig, a list of names."""
MANIFESTS = 64 << 20
"""Most bytes of a file with objects."""
PATIENCE = 10.0  # seconds for the first byte of a named pipe, which may have nobody who writes to it

_FOREIGN = (
    (b"PK\x03\x04", "a zip archive or a document of an office program"),
    (b"\xd0\xcf\x11\xe0", "a document of an office program"),
    (b"\x1f\x8b", "compressed"),
    (b"%PDF", "a PDF"),
    (b"{\\rtf", "formatted text (RTF)"),
)
_WEB_PAGE = ("<!doctype html", "<html")
_SPACE = re.compile(r"\s*")
_HALF = re.compile(r"\\u[dD][89a-fA-F]")  # of a character that takes two of JSON's escapes


class UserFileError(Exception):
    """A file that cannot be used. The text begins with its name and goes on like a sentence, without a full
    stop."""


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
        raise UserFileError(f"{path} is a pipe to which nobody writes: name a file")
    os.set_blocking(descriptor, True)
    return descriptor


def read_stream(file: BinaryIO, source: str, limit: int = SETTINGS) -> str:
    """The same for what is open already, such as standard input."""
    raw = file.read(limit + 1)
    if len(raw) > limit:
        size = f"{limit >> 20} MB"
        raise UserFileError(
            f"{source} is larger than {size}: split it, or check that it is the file you mean"
        )
    return decode(raw, source)


def decode(raw: bytes, source: str) -> str:
    """The text that these bytes are, without marks of the byte order. Raises UserFileError."""
    for beginning, what in _FOREIGN:
        if raw.startswith(beginning):
            raise UserFileError(f"{source} is {what}: save it as plain text")
    text = _decode(raw, source)
    if "\0" in text:
        raise UserFileError(f"{source} is no text: save it as UTF-8")
    if text[:200].lstrip().lower().startswith(_WEB_PAGE):
        raise UserFileError(f"{source} is a web page: download the file itself (its raw form)")
    # Files that were joined have marks in the middle.
    return text.removeprefix("\ufeff").replace("\n\ufeff", "\n")


def _decode(raw: bytes, source: str) -> str:
    try:
        if raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
            return raw.decode("utf-16")
        if (
            raw[1:2] == b"\0" and raw[:1] != b"\0"
        ):  # what people write begins with a letter or a sign of ASCII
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
        from runtime import log  # as below: antctl reads a kubeconfig each time that it starts

        log.get("runtime.userfiles").warning(
            "%s is not UTF-8 (line %d) and is read as Windows-1252: save it as UTF-8 if letters are wrong",
            source,
            line,
        )
        return text


def document(text: str, source: str, *, strict: bool = False) -> Any:
    """The one YAML or JSON document of the text, None if there is none. ``strict``: keys are text, and each
    is there once. Raises UserFileError."""
    from runtime import yamltext  # 8 ms and 2 MB that a process without such a file need not pay

    try:
        return yamltext.single(text, strict=strict)
    except yamltext.YAMLError as error:
        raise UserFileError(f"{source} is not valid YAML: {error}") from error


def documents(text: str, source: str, *, strict: bool = False) -> list[Any]:
    """All documents of the text, YAML or JSON, without empty ones. Raises UserFileError."""
    complaint = None
    if text.lstrip()[:1] == "{":
        import msgspec

        try:
            return [msgspec.json.decode(text)]  # a hundred times faster: large clusters are loaded from JSON
        except (msgspec.MsgspecError, UnicodeError, RecursionError):
            pass
        try:
            return _in_a_row(text)
        except json.JSONDecodeError as error:
            complaint = error
        except (ValueError, RecursionError):
            pass
    from runtime import yamltext

    try:
        return [each for each in yamltext.documents(text, strict=strict) if each is not None]
    except yamltext.YAMLError as error:
        if complaint is not None and text.lstrip()[1:].lstrip()[:1] in ('"', "}"):
            where = f"line {complaint.lineno}, column {complaint.colno}"
            raise UserFileError(f"{source} is not valid JSON: {where}: {complaint.msg}") from error
        raise UserFileError(f"{source} is not valid YAML: {error}") from error


def _in_a_row(text: str) -> list[Any]:
    """JSON objects with nothing or white space between them, as programs write them to a pipe."""
    decoder = json.JSONDecoder(parse_constant=_no_constant)
    found, position = [], _past_space(text, 0)
    while position < len(text):
        value, position = decoder.raw_decode(text, position)
        found.append(value)
        position = _past_space(text, position)
    if _HALF.search(text):
        json.dumps(found, ensure_ascii=False).encode()  # UnicodeError where the other half is missing
    return found


def _past_space(text: str, position: int) -> int:
    match = _SPACE.match(text, position)
    return match.end() if match else position


def _no_constant(name: str) -> Any:
    raise ValueError(name)

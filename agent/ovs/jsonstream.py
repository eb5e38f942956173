"""Reads OVSDB's messages with Python's own JSON parser.

The library ``ovs`` as PyPI has it parses character by character, in a tenth of an agent's start.
"""

from __future__ import annotations

import json
import re
from typing import Any

import ovs.json

_UP_TO_A_BRACE = re.compile(r'[^"{}]*(?:"[^"\\]*(?:\\.[^"\\]*)*"[^"{}]*)*([{}]?)', re.DOTALL)
_LIBRARYS = ovs.json.Parser


class MessageParser:
    """Takes the pieces of one JSON object, with the methods of ``ovs.json.Parser``."""

    def __init__(self) -> None:
        self._pieces: list[str] = []
        self._open_string = ""  # its quote, and a backslash that ended the last piece
        self._depth = 0
        self._done = False

    def feed(self, piece: str) -> int:
        """How much of it belongs to the object."""
        text = self._open_string + piece
        for found in _UP_TO_A_BRACE.finditer(text):
            if not found[1]:
                rest = text[found.end() :]
                self._open_string = rest[:1] + "\\" * ((len(rest) - len(rest.rstrip("\\"))) % 2)
                self._done = not self._depth and bool(text.strip())  # it is no object
                break
            self._depth += 1 if found[1] == "{" else -1
            if self._depth <= 0:
                self._done, piece = True, text[len(self._open_string) : found.end()]
                break
        self._pieces.append(piece)
        return len(piece)

    def is_done(self) -> bool:
        return self._done

    def finish(self) -> Any:
        """The object, or a string that says what is wrong."""
        try:
            return json.loads("".join(self._pieces))
        except (ValueError, RecursionError) as error:
            return str(error)


class _Parser(_LIBRARYS):  # type: ignore[misc, valid-type]
    def __new__(cls, check_trailer: bool = False) -> Any:
        """Only connections do not check what follows."""
        return object.__new__(cls) if check_trailer else MessageParser()


def install() -> None:
    """For all connections of this process, unless the library has its parser in C."""
    if ovs.json.PARSER == ovs.json.PARSER_PY:
        ovs.json.Parser = _Parser

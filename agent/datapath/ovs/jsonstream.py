"""Parse OVSDB messages with the standard library's JSON parser.

The PyPI build of ``ovs`` parses character by character, which takes a tenth of the agent's startup time.
"""

from __future__ import annotations

import json
import re
from typing import Any

import ovs.json

_UP_TO_A_BRACE = re.compile(r'[^"{}]*(?:"[^"\\]*(?:\\.[^"\\]*)*"[^"{}]*)*([{}]?)', re.DOTALL)
_LIBRARYS = ovs.json.Parser


class MessageParser:
    """An incremental parser for one JSON object, with the interface of ``ovs.json.Parser``."""

    def __init__(self) -> None:
        self._pieces: list[str] = []
        self._open_string = ""  # its quote, and a backslash that ended the last piece
        self._depth = 0
        self._done = False

    def feed(self, piece: str) -> int:
        """Consume a chunk and return how many of its characters belong to the object."""
        text = self._open_string + piece
        for found in _UP_TO_A_BRACE.finditer(text):
            if not found[1]:
                rest = text[found.end() :]
                self._open_string = rest[:1] + "\\" * ((len(rest) - len(rest.rstrip("\\"))) % 2)
                self._done = not self._depth and bool(text.strip())  # not a JSON object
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
        """Return the parsed object, or an error string."""
        try:
            return json.loads("".join(self._pieces))
        except (ValueError, RecursionError) as error:
            return str(error)


class _Parser(_LIBRARYS):  # type: ignore[misc, valid-type]
    def __new__(cls, check_trailer: bool = False) -> Any:
        """Return a MessageParser for connections, which are the only callers without ``check_trailer``."""
        return object.__new__(cls) if check_trailer else MessageParser()


def install() -> None:
    """Use MessageParser for all connections of this process, unless the library's C parser is available."""
    if ovs.json.PARSER == ovs.json.PARSER_PY:
        ovs.json.Parser = _Parser

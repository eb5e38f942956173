"""Deprecated: the agent parses OVSDB messages with ``ovs.json.Parser``."""

from __future__ import annotations

import json
import re
import warnings
from typing import Any

warnings.warn(f"{__name__} is deprecated; use ovs.json instead", DeprecationWarning, stacklevel=2)

_UP_TO_A_BRACE = re.compile(r'[^"{}]*(?:"[^"\\]*(?:\\.[^"\\]*)*"[^"{}]*)*([{}]?)', re.DOTALL)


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


def install() -> None:
    """Do nothing: the library's parser stays in place."""

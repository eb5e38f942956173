"""Split a JSON list response into raw objects as it arrives.

A list can be huge (400 MB for 100,000 Pods), so complete objects are returned early and dropped from the
buffer.
"""

from __future__ import annotations

import re

import msgspec

from apis.kubernetes.meta import ListMeta
from client.nesting import decoded

PIECE = 1 << 20  # bytes per batch
_ITEMS = b'"items":['
_FIRST_KEY = re.compile(rb'\{"[^"\\]*":')
_ATTEMPTS = 8


class RawList(msgspec.Struct):
    """A list with its objects as raw JSON."""

    metadata: ListMeta = msgspec.field(default_factory=ListMeta)
    items: list[msgspec.Raw] | None = None


decode_list = msgspec.json.Decoder(RawList).decode
_decode_items = msgspec.json.Decoder(list[msgspec.Raw]).decode


class ListSplitter:
    """An incremental list parser: call ``feed`` with each chunk, then ``finish``.

    All items start with the same key, so candidate boundaries are quick to find. One is accepted only if the
    text before it is valid JSON. Text without candidates, such as indented JSON, is decoded by ``finish``.
    """

    def __init__(self, piece: int = PIECE) -> None:
        self._piece = piece
        self._due = piece  # buffer size at which to try the next split
        self._buffer = bytearray()
        self._head: bytes | None = None  # everything up to the first object
        self._mark: bytes | None = None

    def feed(self, data: bytes) -> list[msgspec.Raw]:
        """Add data and return the next batch of complete objects, often empty."""
        self._buffer += data
        if len(self._buffer) < self._due:
            return []
        if self._head is None and not self._find_head():
            return self._later()
        mark = self._mark
        if mark is None:
            return self._later()
        end = self._buffer.rfind(mark)
        for _ in range(_ATTEMPTS):
            if end < 0:
                break
            try:
                items = decoded(_decode_items, b"[" + self._buffer[: end + 1] + b"]")
            except msgspec.DecodeError:  # the candidate was between nested objects
                end = self._buffer.rfind(mark, 0, end)
                continue
            del self._buffer[: end + 2]
            self._due = self._piece
            return items
        return self._later()

    def _find_head(self) -> bool:
        at = self._buffer.find(_ITEMS)
        if at < 0:
            return False
        self._head = bytes(self._buffer[: at + len(_ITEMS)])
        del self._buffer[: at + len(_ITEMS)]
        first = _FIRST_KEY.match(self._buffer)
        if first is not None:
            self._mark = b"}," + first[0]
        return True

    def _later(self) -> list[msgspec.Raw]:
        self._due = 2 * len(self._buffer)
        return []

    def finish(self) -> RawList:
        """The rest of the objects, and the list's metadata. Raises DecodeError, UnicodeDecodeError."""
        return decoded(decode_list, (self._head or b"") + self._buffer)

"""Split a protobuf list response into batches as it arrives, like client.listing for JSON.

The body is the magic prefix and a runtime.Unknown around the list: metadata (field 1) and items (field 2). A
message cut between fields gives two valid messages, so each batch is a slice that parses as a list.
Extracting single objects would cost as much as parsing them.
"""

from __future__ import annotations

from typing import NamedTuple

from apis.envelope import MAGIC, EnvelopeError, fields
from apis.kubernetes.meta import ListMeta

PIECE = 1 << 18  # bytes per batch
MAX_OBJECT = 64 << 20  # bytes; etcd's default limit is 1.5 MB
_MAX_AROUND = 4096  # bytes of the envelope before the list and after it
_TYPE, _MESSAGE = 0x0A, 0x12  # fields 1 and 2 of the envelope, with their wire type
_METADATA, _ITEM = 0x0A, 0x12  # likewise of the list
_HEADER = 11  # bytes: a tag and the longest length


class MessageList(NamedTuple):
    """A list's metadata and its last batch of objects."""

    metadata: ListMeta
    items: bytes


class MessageSplitter:
    """An incremental list parser: call ``feed`` with each chunk, then ``finish``. Raises EnvelopeError."""

    def __init__(self, piece: int = PIECE, max_object: int = MAX_OBJECT) -> None:
        self._piece = piece
        self._max_object = max_object
        self._buffer = bytearray()
        self._left = -1  # bytes of the list's message from the buffer's start on; -1: it has not begun
        self._whole = 0  # bytes of the buffer that are whole fields
        self._metadata = ListMeta()

    def feed(self, data: bytes) -> bytes:
        """Add data and return the next batch of complete objects, often empty."""
        self._buffer += data
        if self._left < 0 and not self._begin():
            return b""
        self._advance()
        return self._part() if self._whole >= self._piece else b""

    def finish(self) -> MessageList:
        """Finish parsing, and return the list's metadata and remaining objects."""
        if self._left < 0 or self._whole < self._left:
            raise EnvelopeError("the list ends in the middle")
        part = self._part()
        if any(number == 3 and value for number, value in fields(bytes(self._buffer))):
            raise EnvelopeError("an encoded (compressed) list is not supported")
        return MessageList(self._metadata, part)

    def _begin(self) -> bool:
        """Skip the envelope header, and return whether the start of the list has arrived."""
        buffer = self._buffer
        if not buffer.startswith(MAGIC[: len(buffer)]):
            raise EnvelopeError("it does not start with the Kubernetes protobuf prefix k8s\\0")
        at = len(MAGIC)
        while at < _MAX_AROUND:
            header = self._header(at, len(buffer))
            if header is None:
                return False
            tag, length, at = header
            if tag == _MESSAGE:
                del buffer[:at]
                self._left = length
                return True
            if tag != _TYPE:
                break
            at += length
        raise EnvelopeError("there is no list in the Kubernetes protobuf envelope")

    def _advance(self) -> None:
        """Find the end of the last field that is complete."""
        at, end = self._whole, min(len(self._buffer), self._left)
        while at < end:
            header = self._header(at, end)
            if header is None:
                break
            tag, length, start = header
            if tag not in (_METADATA, _ITEM):
                raise EnvelopeError(f"a field of it begins with byte {tag}, and no list has such a field")
            if length > min(self._left - start, self._max_object):
                raise EnvelopeError(
                    f"an object of {length} bytes is longer than the list, or than is allowed"
                )
            if length > end - start:
                break
            at = start + length
            if tag == _METADATA:
                self._metadata = _metadata(bytes(self._buffer[start:at]))
        self._whole = at
        if len(self._buffer) - self._left > _MAX_AROUND:
            raise EnvelopeError("the answer goes on after the list")

    def _header(self, at: int, end: int) -> tuple[int, int, int] | None:
        """Return the tag, length and content offset of the field at ``at``, or None if more data is
        needed.
        """
        buffer = self._buffer
        length = shift = 0
        for place in range(at + 1, min(at + _HEADER, end)):
            byte = buffer[place]
            length |= (byte & 0x7F) << shift
            if byte < 0x80:
                return buffer[at], length, place + 1
            shift += 7
        if end - at >= _HEADER:
            raise EnvelopeError("the length of a field has no end")
        return None

    def _part(self) -> bytes:
        with memoryview(self._buffer) as view:
            part = bytes(view[: self._whole])
        del self._buffer[: self._whole]
        self._left -= self._whole
        self._whole = 0
        return part


def _metadata(message: bytes) -> ListMeta:
    texts = {number: value.decode() for number, value in fields(message) if isinstance(value, bytes)}
    return ListMeta(texts.get(2, ""), texts.get(3, ""))

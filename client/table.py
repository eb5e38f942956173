"""The objects of one kind, as a watch says them: what several parts of a process read together.

reflector ─▶ Table ─┬▶ on_object: each change, with what was there before
                    ├▶ on_change: once for all that came at once
                    └▶ part: those that somebody makes something of
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

import msgspec

from client.nesting import decoded
from client.watch import WatchFrame
from runtime import log

logger = log.get(__name__)

AT_ONCE = 25  # objects of a list: an EndpointSlice takes up to half a millisecond

T = TypeVar("T")
S = TypeVar("S")


class _Metadata(msgspec.Struct, gc=False):
    name: str = ""
    namespace: str = ""
    uid: str = ""


class _Named(msgspec.Struct, gc=False):
    metadata: _Metadata = msgspec.field(default_factory=_Metadata)


_decode_name = msgspec.json.Decoder(_Named).decode


class Table(Generic[T]):
    """A handler for a ``client.reflector.Reflector``.

    ``read`` makes of an object what is kept of it, or None where nothing is; it may raise ValueError. Then
    the object stays as it was before, unless that was another of its name. Listeners must be quick and must
    not raise.
    """

    def __init__(self, kind: str, read: Callable[[bytes | msgspec.Raw], T | None]) -> None:
        self.objects: dict[str, T] = {}  # by name, or namespace/name
        self.synced = False
        self._kind = kind
        self._read = read
        self._uids: dict[str, int] = {}  # their hashes, of what is kept
        self._differs = False
        self._listeners: list[Callable[[], None]] = []
        self._object_listeners: list[Callable[[str, T | None, T | None], None]] = []
        self._listing: set[str] | None = None

    def on_change(self, listener: Callable[[], None]) -> None:
        """Call it whenever something that is kept has changed, and when the first list is complete."""
        self._listeners.append(listener)

    def on_object(self, listener: Callable[[str, T | None, T | None], None]) -> None:
        """Call it with the key of each object that changes, and what was and is kept of it. It comes before
        ``on_change``, also while the first list is not complete."""
        self._object_listeners.append(listener)

    def part(self, choose: Callable[[T], S | None]) -> Part[S]:
        """What ``choose`` makes of the objects, without those of which it makes nothing."""
        part: Part[S] = Part(lambda: self.synced)
        self.on_object(lambda key, _, now: part.put(key, None if now is None else choose(now)))
        self.on_change(part.tell)
        return part

    async def list_started(self) -> None:
        self._listing = set()

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        for number, raw in enumerate(items, 1):
            if number % AT_ONCE == 0:
                await asyncio.sleep(0)
            key = self._take(raw)
            if self._listing is not None:
                self._listing.add(key)

    async def list_finished(self) -> None:
        for key in self.objects.keys() - (self._listing or set()):
            self._put(key, None)
        self._listing = None
        self._differs = self._differs or not self.synced
        self.synced = True
        self._tell()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        for event in events:
            if event.type == "DELETED":
                self._put(_identity(event.object)[0], None)
            else:
                self._take(event.object)
        self._tell()

    def _take(self, raw: bytes | msgspec.Raw) -> str:
        key, uid = _identity(raw)
        try:
            value = decoded(self._read, raw)
            if value is not None:
                self._uids[key] = hash(uid)
            self._put(key, value)
        except (ValueError, msgspec.DecodeError) as error:
            logger.error(
                "%s %s cannot be used and is ignored: %s", self._kind, key or "without a name", error
            )
            if uid and self._uids.get(key) != hash(uid):  # a list does not say that the earlier one has gone
                self._put(key, None)
        return key

    def _put(self, key: str, value: T | None) -> None:
        before = self.objects.get(key)
        if before == value:
            return
        self._differs = True
        if value is None:
            del self.objects[key]
            self._uids.pop(key, None)
        else:
            self.objects[key] = value
        for listener in self._object_listeners:
            listener(key, before, value)

    def _tell(self) -> None:
        if self._differs and self.synced:
            self._differs = False
            for listener in self._listeners:
                listener()


class Part(Generic[S]):
    """Made by ``Table.part``. Who reads it is not disturbed by the table's other objects."""

    def __init__(self, synced: Callable[[], bool]) -> None:
        self.objects: dict[str, S] = {}
        self._synced = synced
        self._differs = True  # the end of the first list is told, too
        self._listeners: list[Callable[[], None]] = []

    @property
    def synced(self) -> bool:
        return self._synced()

    def on_change(self, listener: Callable[[], None]) -> None:
        self._listeners.append(listener)

    def put(self, key: str, value: S | None) -> None:
        if self.objects.get(key) == value:
            return
        self._differs = True
        if value is None:
            del self.objects[key]
        else:
            self.objects[key] = value

    def tell(self) -> None:
        if self._differs:
            self._differs = False
            for listener in self._listeners:
                listener()


def _identity(raw: bytes | msgspec.Raw) -> tuple[str, str]:
    """Key and uid."""
    try:
        metadata = decoded(_decode_name, raw).metadata
    except (ValueError, msgspec.DecodeError):
        return "", ""
    return f"{metadata.namespace}/{metadata.name}" if metadata.namespace else metadata.name, metadata.uid

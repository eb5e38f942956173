"""A shared informer cache for the objects of one kind.

reflector ─▶ Informer ─┬▶ on_object: each change, with the old and new value
                    ├▶ on_change: once per batch
                    └▶ part: a filtered view
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

import msgspec

from apis.kubernetes.meta import NamedObject
from client.nesting import decoded
from client.watch import WatchFrame
from runtime import log
from runtime.pace import paced

logger = log.get(__name__)


T = TypeVar("T")
S = TypeVar("S")


_decode_name = msgspec.json.Decoder(NamedObject).decode


class Informer(Generic[T]):
    """Caches the objects that a ``client.reflector.Reflector`` delivers.

    ``read`` converts an object to the cached value, or None to omit it. If it raises ValueError, the previous
    value stays unless the UID has changed. Listeners must be fast and must not raise.
    """

    def __init__(self, kind: str, read: Callable[[bytes | msgspec.Raw], T | None]) -> None:
        self.objects: dict[str, T] = {}  # by name, or namespace/name
        self.synced = False
        self._kind = kind
        self._read = read
        self._uids: dict[str, int] = {}  # UID hashes of the cached objects
        self._differs = False
        self._listeners: list[Callable[[], None]] = []
        self._object_listeners: list[Callable[[str, T | None, T | None], None]] = []
        self._listing: set[str] | None = None

    def on_change(self, listener: Callable[[], None]) -> None:
        """Call ``listener`` after the first list, and after each batch that changes the cache."""
        self._listeners.append(listener)

    def on_object(self, listener: Callable[[str, T | None, T | None], None]) -> None:
        """Call ``listener(key, old, new)`` for each change, before ``on_change`` and even before sync."""
        self._object_listeners.append(listener)

    def part(self, choose: Callable[[T], S | None]) -> Part[S]:
        """Return a view that maps each object through ``choose``, omitting None results."""
        part: Part[S] = Part(lambda: self.synced)
        self.on_object(lambda key, _, now: part.put(key, None if now is None else choose(now)))
        self.on_change(part.notify)
        return part

    async def list_started(self) -> None:
        self._listing = set()

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        async for raw in paced(items):
            key = self._take(raw)
            if self._listing is not None:
                self._listing.add(key)

    async def list_finished(self) -> None:
        for key in self.objects.keys() - (self._listing or set()):
            self._put(key, None)
        self._listing = None
        self._differs = self._differs or not self.synced
        self.synced = True
        self._notify()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        for event in events:
            if event.type == "DELETED":
                self._put(_identity(event.object)[0], None)
            else:
                self._take(event.object)
        self._notify()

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
            if uid and self._uids.get(key) != hash(uid):  # recreated: a list has no deletion event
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

    def _notify(self) -> None:
        if self._differs and self.synced:
            self._differs = False
            for listener in self._listeners:
                listener()


class Part(Generic[S]):
    """A view from ``Informer.part``. Its listeners run only when the view changes."""

    def __init__(self, synced: Callable[[], bool]) -> None:
        self.objects: dict[str, S] = {}
        self._synced = synced
        self._differs = True  # also notify after the first list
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

    def notify(self) -> None:
        if self._differs:
            self._differs = False
            for listener in self._listeners:
                listener()


def _identity(raw: bytes | msgspec.Raw) -> tuple[str, str]:
    """Return the object's key and UID, or empty strings if it is malformed."""
    try:
        metadata = decoded(_decode_name, raw).metadata
    except (ValueError, msgspec.DecodeError):
        return "", ""
    return f"{metadata.namespace}/{metadata.name}" if metadata.namespace else metadata.name, metadata.uid

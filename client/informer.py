"""The watch cache for the objects of one kind.

reflector ─▶ Informer ─┬▶ on_object: each change, with the old and new value
                       ├▶ on_change: once per batch
                       └▶ Part, Index: a filtered or grouped view

A listener or view that is added late first receives the objects that are already cached.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable, Hashable, Sequence
from typing import Generic, TypeVar

import msgspec

from apis.kubernetes.meta import IdentityMeta, NamedObject
from client.nesting import decoded
from client.watch import WatchFrame
from runtime import log
from runtime.pace import paced

logger = log.get(__name__)

K = TypeVar("K", bound=Hashable)
T = TypeVar("T")
S = TypeVar("S")

_decode_name = msgspec.json.Decoder(NamedObject).decode


def identity_of(raw: bytes | msgspec.Raw) -> IdentityMeta:
    """Decode an object's name, Namespace and UID. They are empty if decoding fails."""
    try:
        return decoded(_decode_name, raw).metadata
    except (ValueError, msgspec.DecodeError):
        return IdentityMeta()


def string_key(identity: IdentityMeta) -> str:
    return f"{identity.namespace}/{identity.name}" if identity.namespace else identity.name


def tuple_key(identity: IdentityMeta) -> tuple[str, str]:
    return sys.intern(identity.namespace), identity.name


class KeyedInformer(Generic[K, T]):
    """Caches the objects that a ``client.reflector.Reflector`` delivers, by ``key``.

    ``read`` converts an object to the cached value, or None to omit it. If it raises, the previous value
    stays unless the UID has changed. Listeners must be fast and must not raise.
    """

    def __init__(
        self, kind: str, read: Callable[[bytes | msgspec.Raw], T | None], key: Callable[[IdentityMeta], K]
    ) -> None:
        self.objects: dict[K, T] = {}
        self.malformed: dict[K, str] = {}  # the error for each object whose latest state is unreadable
        self.synced = False
        self._kind = kind
        self._read = read
        self._key = key
        self._uids: dict[K, int] = {}  # UID hashes of the cached objects
        self._differs = False
        self._first_list = asyncio.Event()
        self._listeners: list[Callable[[], None]] = []
        self._object_listeners: list[Callable[[K, T | None, T | None], None]] = []
        self._stale: set[K] = set()  # keys to delete unless the current list contains them

    async def wait_synced(self) -> None:
        await self._first_list.wait()

    def on_change(self, listener: Callable[[], None]) -> None:
        """Call ``listener`` once the cache is synced, and after each batch that changes it."""
        self._listeners.append(listener)
        if self.synced:
            listener()

    def on_object(self, listener: Callable[[K, T | None, T | None], None]) -> None:
        """Call ``listener(key, old, new)`` for each change, before ``on_change`` and even before sync."""
        self._object_listeners.append(listener)
        for key, value in self.objects.items():
            listener(key, None, value)

    async def list_started(self) -> None:
        self._stale = {*self.objects, *self.malformed}

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        async for raw in paced(items):
            self._stale.discard(self.update(raw))

    async def list_finished(self) -> None:
        stale, self._stale = self._stale, set()
        async for key in paced(stale):
            self.put(key, None)
        self._differs = self._differs or not self.synced
        self.synced = True
        self._first_list.set()
        self._notify()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        async for event in paced(events):
            if event.type == "DELETED":
                self.put(self._key(identity_of(event.object)), None)
            else:
                self.update(event.object)
        self._notify()

    def update(self, raw: bytes | msgspec.Raw) -> K:
        """Read and store an object, and return its key."""
        identity = identity_of(raw)
        key, uid = self._key(identity), hash(identity.uid)
        if identity.uid and self._uids.get(key, uid) != uid:  # recreated: a list has no deletion event
            self.put(key, None)
        try:
            if not identity.name:
                raise ValueError("it has no metadata.name")
            value = decoded(self._read, raw)
        except Exception as error:  # it must not stop a watch that other informers share
            self._report_malformed(identity, str(error))
            self.malformed[key] = str(error)
        else:
            if value is not None and identity.uid:
                self._uids[key] = uid
            self.put(key, value)
        return key

    def put(self, key: K, value: T | None) -> None:
        """Store a value, or delete the key if it is None."""
        self.malformed.pop(key, None)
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

    def _report_malformed(self, identity: IdentityMeta, reason: str) -> None:
        name = string_key(identity) or "without a name"
        logger.error("%s %s cannot be used and is ignored: %s", self._kind, name, reason)

    def _notify(self) -> None:
        if self._differs and self.synced:
            self._differs = False
            for listener in self._listeners:
                listener()


class Informer(KeyedInformer[str, T]):
    """An informer whose keys are ``name`` or ``namespace/name``."""

    def __init__(self, kind: str, read: Callable[[bytes | msgspec.Raw], T | None]) -> None:
        super().__init__(kind, read, string_key)

    def part(self, choose: Callable[[T], S | None]) -> Part[S]:
        """Return a view that maps each object through ``choose``, omitting None results."""
        part: Part[S] = Part(lambda: self.synced)
        self.on_object(lambda key, _, now: part.put(key, None if now is None else choose(now)))
        self.on_change(part.notify)
        return part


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
        if self.synced:
            listener()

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


class Index(Generic[K, T]):
    """Groups cached objects by ``key_of``, omitting None. Calls ``changed`` for each affected group."""

    def __init__(
        self, store: Informer[T], key_of: Callable[[T], K | None], changed: Callable[[K], None]
    ) -> None:
        self.groups: dict[K, dict[str, T]] = {}
        self._key_of = key_of
        self._changed = changed
        store.on_object(self._update)

    def __getitem__(self, key: K) -> list[T]:
        return list(self.groups.get(key, {}).values())

    def _update(self, name: str, old: T | None, new: T | None) -> None:
        before, after = (None if each is None else self._key_of(each) for each in (old, new))
        if before is not None and before != after:
            del self.groups[before][name]
            if not self.groups[before]:
                del self.groups[before]
            self._changed(before)
        if new is not None and after is not None:
            self.groups.setdefault(after, {})[name] = new
            self._changed(after)

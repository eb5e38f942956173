"""Decode watched Kubernetes objects and queue them for the computation.

Each resource's reflector has an ``Input``, which decodes into the partial structs of apis.kubernetes and
remembers the keys to detect deletions after a relist. A malformed object is logged, counted and skipped. Its
last good state is kept unless the UID has changed.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import msgspec

from apis.envelope import WatchFrame
from apis.kubernetes.codec import Malformed
from client.informer import identity_of
from client.nesting import shallow
from runtime import log, metrics
from runtime.pace import Pace
from runtime.quota import Usage

logger = log.get("controller.inputs")

MALFORMED = metrics.counter(
    "antrea_controller_malformed_objects_total",
    "Kubernetes objects that were skipped because they could not be decoded. The log names them.",
    "resource",
)

Key = tuple[str, str]  # (namespace, name); the namespace of cluster-scoped objects is empty
_UID = (1 << 32) - 1  # the bits of an entry of `Keys` that stand for the uid


class Operation(NamedTuple):
    """An object's new state; the value is None for a deletion."""

    kind: str
    key: Key
    value: Any


class Queue:
    """Object updates waiting for the policy computation. Above ``high`` entries, producers wait in `room`."""

    def __init__(self, high: int = 5000) -> None:
        self.operations: deque[Operation] = deque()
        self.wake = asyncio.Event()
        self._drained = asyncio.Event()
        self._drained.set()
        self._high = high

    def put(self, operation: Operation) -> None:
        self.operations.append(operation)
        self.wake.set()
        if len(self.operations) > self._high:
            self._drained.clear()

    def taken(self) -> None:
        """Wake the waiting producers if the queue is at most half full."""
        if len(self.operations) <= self._high // 2:
            self._drained.set()

    def usage(self) -> Usage:
        waiting = Counter(operation.key[0] for operation in self.operations if operation.key[0])
        return Usage(len(self.operations), self._high, max(waiting.values(), default=0))

    async def room(self) -> None:
        """Wait until the queue has room, which bounds memory when 100,000 objects arrive at once."""
        await self._drained.wait()


class Keys:
    """A compact set of object keys that detects which objects are missing from a relist.

    Each key is tagged with the last list that contained it, so a relist needs no extra memory. Nesting by
    Namespace takes less than half the memory of tuples. The tag's low bits hold a hash of the UID, which
    takes a third of the UID's memory.
    """

    __slots__ = ("_list", "_names")

    def __init__(self) -> None:
        self._names: dict[str, dict[str, int]] = {}
        self._list = 0

    def begin_list(self) -> None:
        self._list += _UID + 1

    def add(self, key: Key, uid: str = "") -> bool:
        """Add the key, and return whether it was present with a different UID."""
        namespace, name = key
        names = self._names.get(namespace)
        if names is None:
            names = self._names[namespace] = {}
        before = names.get(name)
        names[name] = now = hash(uid) & _UID | self._list
        return before is not None and (before ^ now) & _UID != 0

    def keep(self, key: Key, uid: str) -> None:
        """Mark the key as seen in the current list, if it is present with this UID."""
        if self.has(key, uid):
            names = self._names[key[0]]
            names[key[1]] = names[key[1]] & _UID | self._list

    def has(self, key: Key, uid: str) -> bool:
        """Return whether the key is present with this UID. An empty UID matches any."""
        names = self._names.get(key[0])
        entry = None if names is None else names.get(key[1])
        return entry is not None and (not uid or entry & _UID in (hash(uid) & _UID, 0))

    def discard(self, key: Key) -> bool:
        """Remove the key and return whether it was present."""
        names = self._names.get(key[0])
        if names is None or key[1] not in names:
            return False
        del names[key[1]]
        if not names:
            del self._names[key[0]]
        return True

    def __contains__(self, key: Key) -> bool:
        return key[1] in self._names.get(key[0], ())

    def unlisted(self) -> Iterator[Key | None]:
        """Yield the keys not seen since `begin_list`, plus None per Namespace so that the caller can pause.

        Keys may be discarded during iteration.
        """
        for namespace in list(self._names):
            yield None
            names = self._names.get(namespace, {})
            for name in [name for name, listed in names.items() if listed < self._list]:
                yield namespace, name


class _Undecoded(Malformed, frozen=True):
    uid: str


class Input:
    """The reflector handler of one resource. ``decode`` turns raw JSON into a value with ``metadata``."""

    def __init__(
        self, kind: str, noun: str, decode: Callable[[bytes | msgspec.Raw], Any], queue: Queue
    ) -> None:
        self.kind = kind  # the resource, such as "pods"
        self.noun = noun  # for messages, such as "Pod"
        self.listed = False  # the initial list is fully queued
        self.received = 0
        self.malformed: dict[Key, str] = {}  # objects that are being skipped at present, with the reason
        self._decode = decode
        self._queue = queue
        self._known = Keys()
        self._unseen: set[Key] = set()  # keys of `malformed` not yet seen in the current list

    async def list_started(self) -> None:
        self._known.begin_list()
        self._unseen = set(self.malformed)

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        await self.list_values(map(self._value, items))

    async def list_values(self, values: Iterable[Any]) -> None:
        """Queue a list page of already decoded or `Malformed` objects."""
        pace = Pace()
        for value in values:
            self._learn(value, listed=True)
            if pace.due():
                await pace.yield_to_loop()
        await self._queue.room()
        await asyncio.sleep(0)

    async def list_finished(self) -> None:
        pace = Pace()
        for key in self._known.unlisted():
            if key is not None:
                self._forget(key)
            if pace.due():
                await self._queue.room()
                await pace.yield_to_loop()
        while self._unseen:
            self._forget_reason(self._unseen.pop())
        self.listed = True
        self._queue.wake.set()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        pace = Pace()
        for event in events:
            if pace.due():
                await pace.yield_to_loop()
            if event.type == "DELETED":
                metadata = identity_of(event.object)
                if metadata.name:
                    self._forget((metadata.namespace, metadata.name))
            elif event.type in ("ADDED", "MODIFIED"):
                self._learn(self._value(event.object))
        await self._queue.room()

    def _value(self, raw: bytes | msgspec.Raw) -> Any:
        try:
            try:
                return self._decode(raw)
            except RecursionError:
                return self._decode(shallow(raw))
        except (msgspec.MsgspecError, ValueError, UnicodeDecodeError, RecursionError) as error:
            metadata = identity_of(raw)
            return _Undecoded(self.noun, metadata.namespace, metadata.name, str(error), metadata.uid)

    def _learn(self, value: Any, listed: bool = False) -> None:
        """Queue an object for the computation. ``listed`` means that it came from a list, not a
        watch event.
        """
        self.received += 1
        if isinstance(value, Malformed):
            key = (value.namespace, value.name) if value.name else ("", "(unnamed)")
            self.reject(key, value.problem)
            self._known.keep(key, value.uid if isinstance(value, _Undecoded) else "")
            return
        metadata = value.metadata
        key = (metadata.namespace, metadata.name)
        if not key[1]:
            self.reject(("", "(unnamed)"), "it has no metadata.name")
            return
        if self.malformed:
            self.malformed.pop(key, None)
        if self._known.add(key, metadata.uid) and listed:
            # The object was recreated. Delete the old one even if the computation rejects the new one.
            self._queue.put(Operation(self.kind, key, None))
        self._queue.put(tuple.__new__(Operation, (self.kind, key, value)))  # in half the constructor's time

    def _forget(self, key: Key) -> None:
        self.malformed.pop(key, None)
        if self._known.discard(key):
            self._queue.put(Operation(self.kind, key, None))

    def _forget_reason(self, key: Key) -> None:
        if key not in self._known:
            self.malformed.pop(key, None)

    def knows(self, key: Key, uid: str = "") -> bool:
        """Return whether the object exists according to the watch."""
        return self._known.has(key, uid)

    def refused(self, key: Key, reason: str) -> None:
        """Record that the computation rejected a queued object, which may since have been deleted."""
        self.reject(key, reason)
        self._forget_reason(key)

    def reject(self, key: Key, reason: str) -> None:
        """Report an object that cannot be used, once per reason."""
        MALFORMED.labels(self.kind).inc()
        self._unseen.discard(key)
        if self.malformed.get(key) == reason:
            return
        if len(self.malformed) < 10_000:
            self.malformed[key] = reason
        name = "/".join(filter(None, key))
        logger.warning("%s %s is malformed and skipped: %s", self.noun, name, reason)

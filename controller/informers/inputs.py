"""Kubernetes' objects on their way in: raw bytes to the few fields that matter, queued for the computation.

One ``Input`` per resource is the handler of a reflector. It decodes into the partial structures of
apis.kubernetes, puts what it learnt into the queue that the pump drains, and keeps the keys it has handed
over, so that after a new list it knows what has gone meanwhile. An object that does not decode is named in
the log, counted, and skipped; what was known of it before stays, unless that was another object of its name.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import msgspec

from apis.envelope import WatchFrame
from apis.kubernetes.codec import Malformed
from apiserver.pace import Pace
from client.nesting import decoded, shallow
from runtime import log, metrics

logger = log.get("controller.inputs")

MALFORMED = metrics.Counter(
    "antrea_controller_malformed_objects_total",
    "Objects of the Kubernetes API that could not be understood and were skipped.",
    ["resource"],
    registry=metrics.REGISTRY,
)

Key = tuple[str, str]  # (namespace, name); the namespace of cluster-scoped objects is empty
_UID = (1 << 32) - 1  # the bits of an entry of `Keys` that stand for the uid


class Operation(NamedTuple):
    """One thing learnt: the object's present state, or None when it is gone."""

    kind: str
    key: Key
    value: Any


class Queue:
    """What the inputs have learnt and the pump has not yet taken. ``full`` makes lists wait for the pump."""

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
        """The pump reports that it has made room."""
        if len(self.operations) <= self._high // 2:
            self._drained.set()

    async def room(self) -> None:
        """Wait until the pump keeps up: memory stays bounded while 100,000 objects arrive at once."""
        await self._drained.wait()


class Keys:
    """A set of keys, each with the number of the last list that had it: a new list takes no memory.

    By namespace, which takes less than half of what pairs do. The low bits of the number are a hash of the
    object's uid, which takes a third of what the uid does.
    """

    __slots__ = ("_list", "_names")

    def __init__(self) -> None:
        self._names: dict[str, dict[str, int]] = {}
        self._list = 0

    def begin_list(self) -> None:
        self._list += _UID + 1

    def add(self, key: Key, uid: str = "") -> bool:
        """Whether the key was there with another uid."""
        namespace, name = key
        names = self._names.get(namespace)
        if names is None:
            names = self._names[namespace] = {}
        before = names.get(name)
        names[name] = now = hash(uid) & _UID | self._list
        return before is not None and (before ^ now) & _UID != 0

    def keep(self, key: Key, uid: str) -> None:
        """It is on this list, if it `has` it."""
        if self.has(key, uid):
            names = self._names[key[0]]
            names[key[1]] = names[key[1]] & _UID | self._list

    def has(self, key: Key, uid: str) -> bool:
        """Whether the key is there with this uid. Where one of the two is not known, any will do."""
        names = self._names.get(key[0])
        entry = None if names is None else names.get(key[1])
        return entry is not None and (not uid or entry & _UID in (hash(uid) & _UID, 0))

    def discard(self, key: Key) -> bool:
        """Whether the key was there."""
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
        """The keys that were not added since `begin_list`, and None for each namespace that was looked
        through. Keys may be discarded meanwhile."""
        for namespace in list(self._names):
            yield None
            names = self._names.get(namespace, {})
            for name in [name for name, listed in names.items() if listed < self._list]:
                yield namespace, name


class _Metadata(msgspec.Struct):
    name: str = ""
    namespace: str = ""
    uid: str = ""


class _Named(msgspec.Struct):
    metadata: _Metadata


class _Undecoded(Malformed, frozen=True):
    uid: str


_decode_name = msgspec.json.Decoder(_Named).decode


class Input:
    """Follows one resource. ``decode`` turns raw JSON into a value with metadata (name, namespace)."""

    def __init__(
        self, kind: str, noun: str, decode: Callable[[bytes | msgspec.Raw], Any], queue: Queue
    ) -> None:
        self.kind = kind  # the resource, such as "pods"
        self.noun = noun  # one of them in a sentence, such as "Pod"
        self.listed = False  # the first list is in the queue, whole
        self.received = 0
        self.malformed: dict[Key, str] = {}  # objects that are being skipped at present, with the reason
        self._decode = decode
        self._queue = queue
        self._known = Keys()
        self._unseen: set[Key] = set()  # those of `malformed` that the present list has not had yet

    async def list_started(self) -> None:
        self._known.begin_list()
        self._unseen = set(self.malformed)

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        await self.list_values(map(self._value, items))

    async def list_values(self, values: Iterable[Any]) -> None:
        """A page whose objects are decoded already, or are `Malformed`."""
        pace = Pace()
        for value in values:
            self._learn(value, listed=True)
            if pace.due():
                await pace.rest()
        await self._queue.room()
        await asyncio.sleep(0)

    async def list_finished(self) -> None:
        pace = Pace()
        for key in self._known.unlisted():
            if key is not None:
                self._forget(key)
            if pace.due():
                await self._queue.room()
                await pace.rest()
        while self._unseen:
            self._forget_reason(self._unseen.pop())
        self.listed = True
        self._queue.wake.set()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        pace = Pace()
        for event in events:
            if pace.due():
                await pace.rest()
            if event.type == "DELETED":
                metadata = _metadata_of(event.object)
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
            metadata = _metadata_of(raw)
            return _Undecoded(self.noun, metadata.namespace, metadata.name, str(error), metadata.uid)

    def _learn(self, value: Any, listed: bool = False) -> None:
        """Queue the object's state. ``listed``: it is from a list, which tells of no deletions."""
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
            # As a watch would have said: the earlier one must end even if the computation refuses this one.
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
        """Whether the object exists, as far as it has been heard."""
        return self._known.has(key, uid)

    def refused(self, key: Key, reason: str) -> None:
        """The computation cannot use a state that was queued; the object may have gone since."""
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


class Several:
    """Handlers of one watch: what a resource is needed for more than once is asked for once."""

    def __init__(self, handlers: Sequence[Input]) -> None:
        self._handlers = handlers

    async def list_started(self) -> None:
        for handler in self._handlers:
            await handler.list_started()

    async def list_page(self, items: Sequence[msgspec.Raw]) -> None:
        for handler in self._handlers:
            await handler.list_page(items)

    async def list_finished(self) -> None:
        for handler in self._handlers:
            await handler.list_finished()

    async def events(self, events: Sequence[WatchFrame]) -> None:
        for handler in self._handlers:
            await handler.events(events)


def _metadata_of(raw: bytes | msgspec.Raw) -> _Metadata:
    """Without a name where it cannot be read."""
    try:
        return decoded(_decode_name, raw).metadata
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
        return _Metadata()

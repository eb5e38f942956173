"""Encode watch events.

A frame depends on the change, the encoding, the event's form and, for groups, the node's view. It is encoded
on first use, cached in the history entry, and shared by all watches.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping
from typing import Any, Protocol

import msgspec

from apis.envelope import (
    field,
    type_meta,
    watch_event_type,
    watch_frame,
    watch_frame_typed,
    watch_line,
    wrap,
)
from apis.joining import join_in_steps
from apis.meta import v1 as meta
from apis.record import Media, Record
from apiserver.request import JSON, PROTOBUF, Form, truthy
from apiserver.resources import Object, ResourceInfo
from apiserver.responses import table
from apiserver.responses.framecache import SharedFrames
from apiserver.responses.incremental import Long, Steps, steps_of
from apiserver.storage.objects import Stored, full_object, metadata_of, object_of, view_of
from apiserver.watch.history import Entry
from apiserver.watch.watcher import ADDED, BOOKMARK, DELETED, MARKER, MODIFIED, Due, Marker

_encode = msgspec.json.Encoder().encode
_EVENT_TYPES = {event: watch_event_type(event) for event in (ADDED, MODIFIED, DELETED, BOOKMARK, MARKER)}
_MARKER_TYPE = type_meta("meta.k8s.io/v1", "PartialObjectMetadata")
LONG_TEXT = 64 * 1024

_ChangeKey = tuple[str, str, str, str | None, bool]
"""A frame's cache key: media type, apiVersion, event, view, and whether it is a patch. It holds only scalars,
so the garbage collector need not track the many keys."""

INITIAL_EVENTS_END = {"k8s.io/initial-events-end": "true"}


class EventEncoder(Protocol):
    """Encodes the events of one stream. ``node`` is the one that the watch selects, or empty."""

    content_type: str
    alike: Hashable
    """Equal for encoders with identical output; None if the output depends on earlier events."""

    def initial(self, store: str, stored: Stored) -> bytes | Long:
        """Return an object's ADDED frame, or an incremental encoding if it is large."""

    def change(self, event: str, entry: Entry) -> bytes:
        """Encode a change as a watch event, or return b"" if nothing changed for this watcher."""

    def long_change(self, event: str, entry: Entry) -> Long | None:
        """Return an incremental encoding of a large change, or None if `change` is fast enough."""

    def bookmark(self, version: int, annotated: bool) -> bytes: ...

    def marker(self, marker: Marker) -> bytes: ...

    def error(self, status: Object) -> bytes: ...


def encode_event(encoder: EventEncoder, due: Due) -> bytes:
    """Encode a pending change, marker or bookmark."""
    event, what = due
    if isinstance(what, Entry):
        return encoder.change(event, what)
    if isinstance(what, bytes):
        return what
    if isinstance(what, Marker):
        return encoder.marker(what)
    assert event == BOOKMARK
    return encoder.bookmark(what, False)


def incremental_encoding(encoder: EventEncoder, due: Due) -> Long | None:
    """Return an incremental encoding of a large event, or None if `encode_event` is fast enough."""
    event, what = due
    return encoder.long_change(event, what) if isinstance(what, Entry) else None


class BodyEncoder:
    """Encodes events as whole objects or patches, in JSON or protobuf.

    ``infos`` maps store names to the watched resource versions; a multiplexed watch has several. Agents
    expect patches on a node-scoped watch.
    """

    def __init__(
        self,
        media: Media,
        infos: Mapping[str, ResourceInfo],
        node: str,
        shared: SharedFrames | None = None,
        *,
        patches: bool = True,
    ) -> None:
        self.content_type = JSON if media is Media.JSON else PROTOBUF + ";stream=watch"
        self._media = media
        self._form: str = media.value
        self._protobuf = media is Media.PROTOBUF
        self._infos = infos
        self._node = node
        self._patches = patches and bool(node)
        self._first = next(iter(infos.values()))
        self._shared = shared  # initial frames that other streams may want as well
        versions = tuple([(store, info.api_version) for store, info in infos.items()])
        self.alike: Hashable = (media, versions, node, self._patches)
        self._prefixes: dict[str, bytes] = {}

    def _frame(self, event: str, info: ResourceInfo, kind: str, body: bytes) -> bytes:
        if self._protobuf:
            prefix = self._prefixes.get(kind)
            if prefix is None:
                prefix = self._prefixes[kind] = type_meta(info.api_version, kind)
            return watch_frame_typed(_EVENT_TYPES[event], prefix, body)
        head = f'{{"kind":"{kind}","apiVersion":"{info.api_version}"'.encode()
        if len(body) > LONG_TEXT:  # copied once only
            start = b"".join((b'{"type":"', event.encode(), b'","object":', head, b","))
            return b"".join((start, memoryview(body)[1:], b"}\n"))
        return watch_line(event, head + (b"}" if body == b"{}" else b"," + body[1:]))

    def initial(self, store: str, stored: Stored) -> bytes | Long:
        info, record, shared = self._infos[store], stored.record, self._shared
        view = view_of(record, self._node)
        if view is not None or shared is None:
            return self._frame(ADDED, info, info.kind, record.encode(self._media, view, str(stored.version)))
        key = (self._form, info.api_version, store, stored.version)
        if (frame := shared.get(key)) is not None:
            return frame
        if (steps := steps_of(record, self._media, None, stored.version)) is not None:
            return self._long_initial(steps, info, shared, key)
        frame = self._frame(ADDED, info, info.kind, record.encode(self._media, None, str(stored.version)))
        return shared.keep(key, frame) if record.span is None or len(record.span) > 1 else frame

    def _long_initial(self, steps: Steps, info: ResourceInfo, shared: SharedFrames, key: Hashable) -> Long:
        made = self._long_frame(steps, ADDED, info, info.kind, lambda frame: shared.keep(key, frame))
        return Long(key, lambda: shared.get(key), lambda: made)

    def _long_frame(
        self, steps: Steps, event: str, info: ResourceInfo, kind: str, keep: Callable[[bytes], bytes]
    ) -> Steps:
        body = yield from steps
        yield
        if self._protobuf or len(body) <= LONG_TEXT:
            frame = keep(self._frame(event, info, kind, body))
        else:
            start = self._frame(event, info, kind, b"{}").removesuffix(b"}}\n")
            frame = keep((yield from join_in_steps((start, b",", memoryview(body)[1:], b"}\n"))))
        yield
        return frame

    def long_change(self, event: str, entry: Entry) -> Long | None:
        is_short_patch = event == MODIFIED and self._patches and self._protobuf and not entry.takes_steps
        if event == DELETED or is_short_patch:
            return None
        key = self._key(event, entry)
        if key in entry.frames:
            return None
        *_, view, patch = key
        record, info, media = entry.new, self._infos[entry.resource], self._media
        assert record is not None
        source: Any = entry.delta if patch else record
        steps = steps_of(source, media, view, entry.version)
        if steps is None or (not patch and event == MODIFIED and _silent(entry, media, view)):
            return None
        kind = source.kind if patch else info.kind
        made = self._long_frame(steps, event, info, kind, lambda frame: entry.keep(key, frame))
        return Long((entry.version, key), lambda: entry.frames.get(key), lambda: made)

    def _key(self, event: str, entry: Entry) -> _ChangeKey:
        view, patch = None, False
        if self._node and event != DELETED:
            assert entry.new is not None
            view = view_of(entry.new, self._node)
            patch = event == MODIFIED and entry.delta is not None and self._patches
        return self._form, self._infos[entry.resource].api_version, event, view, patch

    def change(self, event: str, entry: Entry) -> bytes:
        key = self._key(event, entry)
        frame = entry.frames.get(key)
        return frame if frame is not None else entry.keep(key, self._encode_change(event, entry, *key[3:]))

    def _encode_change(self, event: str, entry: Entry, view: str | None, patch: bool) -> bytes:
        record = entry.old if event == DELETED else entry.new
        assert record is not None
        info, version = self._infos[entry.resource], str(entry.version)
        if event == DELETED:
            return self._frame(event, info, info.kind, record.tombstone(self._media, version))
        if patch:
            assert entry.delta is not None
            body = entry.delta.encode(self._media, view, version)
            return b"" if body is None else self._frame(event, info, entry.delta.kind, body)
        if event == MODIFIED and _silent(entry, self._media, view):
            return b""
        return self._frame(event, info, info.kind, record.encode(self._media, view, version))

    def bookmark(self, version: int, annotated: bool) -> bytes:
        if self._shared is None:
            return self._make_bookmark(version, annotated)
        key = (BOOKMARK, self._form, self._first.api_version, self._first.kind, version, annotated)
        frame = self._shared.get(key)
        return frame if frame is not None else self._shared.keep(key, self._make_bookmark(version, annotated))

    def _make_bookmark(self, version: int, annotated: bool) -> bytes:
        info = self._first
        return self._frame(BOOKMARK, info, info.kind, _bookmark(info, self._media, version, annotated))

    def marker(self, marker: Marker) -> bytes:
        if self._protobuf:  # encoded directly, because each agent that connects gets one for every Pod
            names = field(1, marker.name.encode()) + field(3, marker.namespace.encode())
            message = field(1, names + field(5, marker.uid.encode()))
            return watch_frame_typed(_EVENT_TYPES[MARKER], _MARKER_TYPE, message)
        metadata = {"name": marker.name, "namespace": marker.namespace, "uid": marker.uid}
        document = {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": metadata}
        return watch_line(MARKER, _encode(document))

    def error(self, status: Object) -> bytes:
        if self._protobuf:
            return watch_frame("ERROR", meta.encode_status(status))
        return watch_line("ERROR", _encode(status))


def _silent(entry: Entry, media: Media, view: str | None) -> bool:
    """Return whether a change needs no event for the node ``view``. Large changes always need one."""
    delta: Any = entry.delta
    if delta is None or steps_of(delta, media, view, entry.version) is not None:
        return False
    return delta.encode(media, view, "") is None


_bookmarks: dict[tuple[str, str, Media, bool], tuple[int, bytes]] = {}
"""The latest encoded bookmarks, shared by all watches."""


def _bookmark(info: ResourceInfo, media: Media, version: int, annotated: bool) -> bytes:
    """Encode the object that a BOOKMARK event carries."""
    place = (info.api_version, info.kind, media, annotated)
    known = _bookmarks.get(place)
    if known is not None and known[0] == version:
        return known[1]
    metadata: Object = {"resourceVersion": str(version)}
    if annotated:
        metadata["annotations"] = INITIAL_EVENTS_END
    if media is Media.PROTOBUF:
        body = field(1, meta.encode_object_meta(metadata))
    else:
        body = _encode(_empty_object(info, metadata))
    _bookmarks[place] = (version, body)
    return body


def _empty_object(info: ResourceInfo, metadata: Object) -> Object:
    """Return an object with only metadata and the fields that the kind's JSON includes even when empty."""
    if info.codec is None:
        return {"metadata": metadata}
    return info.codec.decode(info.kind, info.codec.encode(info.kind, {"metadata": metadata}))


class TransformEncoder:
    """Encodes events as one-row Tables or PartialObjectMetadata, never as patches."""

    alike = None  # only the first row comes with its columns

    def __init__(self, form: Form, info: ResourceInfo, node: str, include: str) -> None:
        self._protobuf = form.media == PROTOBUF
        self.content_type = PROTOBUF + ";stream=watch" if self._protobuf else JSON
        self._form = form
        self._info = info
        self._node = node
        self._include = include
        self._with_columns = True
        self._shows_all = form.transform == "Table" and (info.columns is not None or include == "Object")

    def initial(self, store: str, stored: Stored) -> bytes | Long:
        record, version = stored.record, stored.version
        return self._long(ADDED, record, version) or self._short(ADDED, record, version)

    def long_change(self, event: str, entry: Entry) -> Long | None:
        record = entry.old if event == DELETED else entry.new
        assert record is not None
        long = self._long(event, record, entry.version)
        return None if long is None or self._is_silent(event, entry, record) else long

    def change(self, event: str, entry: Entry) -> bytes:
        record = entry.old if event == DELETED else entry.new
        assert record is not None
        return b"" if self._is_silent(event, entry, record) else self._short(event, record, entry.version)

    def _is_silent(self, event: str, entry: Entry, record: Record) -> bool:
        return event == MODIFIED and _silent(entry, Media.JSON, view_of(record, self._node))

    def _short(self, event: str, record: Record, version: int) -> bytes:
        read = object_of(record, self._node) if self._shows_all else metadata_of(record)
        return self._event(event, full_object(self._info, read, version))

    def _long(self, event: str, record: Record, version: int) -> Long | None:
        """Return an incremental encoding of a large group's row, or None. The members are not decoded."""
        if not self._shows_all or self._info.columns is not None:
            return None
        steps = steps_of(record, Media.JSON, view_of(record, self._node), version)
        if steps is None:
            return None

        def make() -> Steps:
            body = yield from steps
            document = full_object(self._info, metadata_of(record), version)
            before, _, after = self._event(event, document).rpartition(_encode(document))
            typed = _encode({"kind": self._info.kind, "apiVersion": self._info.api_version})[:-1]
            return (yield from join_in_steps((before, typed, b",", memoryview(body)[1:], after)))

        return Long(("row", version), lambda: None, make)

    def _event(self, event: str, document: Object) -> bytes:
        version = self._form.transform_version
        if self._form.transform == "Table":
            metadata = {"resourceVersion": document["metadata"].get("resourceVersion", "")}
            made: Object = table.table(
                self._info, [document], self._include, metadata, version, self._with_columns
            )
            self._with_columns = False
        else:
            made = {**table.partial(document), "apiVersion": f"meta.k8s.io/{version}"}
        if self._protobuf:
            return watch_frame(
                event, wrap(made["apiVersion"], made["kind"], meta.encode_kind(made["kind"], made))
            )
        return watch_line(event, _encode(made))

    def bookmark(self, version: int, annotated: bool) -> bytes:
        metadata: Object = {"resourceVersion": str(version)}
        if annotated:
            metadata["annotations"] = INITIAL_EVENTS_END
        document: Object = {
            "kind": self._info.kind,
            "apiVersion": self._info.api_version,
            "metadata": metadata,
        }
        return self._event(BOOKMARK, document)

    def marker(self, marker: Marker) -> bytes:
        return b""

    def error(self, status: Object) -> bytes:
        if self._protobuf:
            return watch_frame("ERROR", meta.encode_status(status))
        return watch_line("ERROR", _encode(status))


def encoder_for(
    form: Form,
    info: ResourceInfo,
    node: str,
    query: Mapping[str, str],
    shared: SharedFrames | None = None,
) -> Any:
    """Choose the event encoder for a watch of one resource, according to the response format."""
    if form.transform:
        return TransformEncoder(form, info, node, table.include_object(query.get("includeObject", "")))
    media = Media.PROTOBUF if form.media == PROTOBUF else Media.JSON
    # Upstream's agents request no bookmarks. Clients that do expect whole objects, not patches.
    whole = truthy(query, "allowWatchBookmarks")
    return BodyEncoder(media, {info.store: info}, node, shared, patches=not whole)

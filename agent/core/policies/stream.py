"""Decode a watch stream into events. A state machine without I/O.

A new stream sends the state as ADDED events up to the first BOOKMARK. They become one Snapshot, so the reader
never sees partial state. Later events, and all events of a resumed stream, are incremental. Later bookmarks
only give a version to resume from (upstream's controller sends none).

The multiplexed watch carries all kinds in causal order, plus a Marker for each Pod. It can also carry the
summaries of all Nodes (`apis.controlplane.nodes`), which are kept apart from the other events.

If the controller ends its batches with checkpoints, the reader gets only whole batches, and a stream resumes
before an incomplete one.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

import msgspec
from google.protobuf.message import DecodeError

from agent.core.policies import wire
from agent.core.policies.groups import Group, GroupPatch, Object
from agent.core.policies.objects import Kind, Policy
from apis import envelope
from apis.controlplane import nodes
from apis.controlplane.holds import CHECKPOINT, Checkpoint
from apis.meta import v1_pb2 as meta_pb

MAX_FRAME = 64 * 1024 * 1024  # bytes; an address group of 100,000 pods has about 8 MB


class StreamError(Exception):
    """The stream is unusable and must be reopened."""


class Expired(StreamError):
    """The requested resourceVersion is too old (HTTP 410), so the watch needs a full resync."""


class Put(msgspec.Struct, frozen=True):
    """An event that adds or replaces one object. ``raw`` is its protobuf message, for the journal."""

    kind: Kind
    value: Object
    raw: bytes


class Patched(msgspec.Struct, frozen=True):
    kind: Kind
    patch: GroupPatch
    raw: bytes


class Deleted(msgspec.Struct, frozen=True):
    kind: Kind
    name: str
    raw: bytes


class Marker(msgspec.Struct, frozen=True):
    """Signals that all events caused by this Pod have been sent."""

    namespace: str
    name: str
    uid: str


@dataclass(slots=True)
class Snapshot:
    """All objects of the resource kinds in ``kinds``, as sent at the start of a watch."""

    kinds: frozenset[Kind]
    puts: dict[tuple[Kind, str], Put] = field(default_factory=dict)


class NodeUpdate(msgspec.Struct, frozen=True):
    """All Nodes if ``complete``, otherwise the changed ones. None means that the stream carries no Nodes."""

    nodes: Sequence[msgspec.Raw] | None = None
    deleted: Sequence[msgspec.Raw] = ()
    complete: bool = False
    digest: str = ""  # of all Nodes after this update


Item = Put | Patched | Deleted | Marker | Snapshot | Checkpoint

_KINDS = {kind.singular: kind for kind in Kind}
_PATCHES = {f"{kind.singular}Patch": kind for kind in Kind if kind is not Kind.NETWORK_POLICY}


class WatchStream:
    """Decodes the bytes of one watch connection into events.

    ``version`` is the resourceVersion to resume from, or None until the server has sent one.
    """

    def __init__(
        self,
        kinds: Iterable[Kind],
        version: str | None = None,
        known: Mapping[str, Policy] | None = None,
        batched: bool = False,
    ) -> None:
        """Create a decoder. Unchanged policies are taken from ``known`` instead of being decoded again.

        ``batched`` means that the stream resumes one that had checkpoints.
        """
        self._known = known
        self.kinds = frozenset(kinds)
        self.version = self._received_version = version
        self.batched = batched and version is not None
        self._snapshot = None if version is not None else Snapshot(self.kinds)
        self._held: list[Item] = []  # until the first bookmark, or the end of their batch
        self._node_updates: list[NodeUpdate] = []
        self._decoder = envelope.ProtobufWatchDecoder(MAX_FRAME)

    @property
    def synced(self) -> bool:
        return self._snapshot is None

    @property
    def pending(self) -> int:
        """How many bytes of an incomplete event are held."""
        return self._decoder.pending

    def feed(self, data: bytes) -> list[Item]:
        """Decode more bytes and return the completed items. Raises StreamError."""
        items: list[Item] = []
        try:
            for frame in self._decoder.feed(data):
                self._event(frame, items)
                if self.synced and not self._held:
                    self.version = self._received_version
        except (envelope.EnvelopeError, wire.WireError, msgspec.DecodeError) as error:
            raise StreamError(f"The controller's stream cannot be decoded: {error}") from error
        return items

    def take_node_updates(self) -> list[NodeUpdate]:
        """Return the updates since the last call. A new stream's first one comes with its Snapshot."""
        if not self.synced:
            return []
        updates, self._node_updates = self._node_updates, []
        return updates

    def _event(self, frame: envelope.WatchFrame, items: list[Item]) -> None:
        if frame.type == "ERROR":
            raise _error(frame.object)
        if frame.type == CHECKPOINT:
            self._checkpoint(msgspec.json.decode(frame.object, type=Checkpoint), items)
            return
        body = envelope.unwrap(frame.object)
        if frame.type == "MARKER":
            meta = wire.metadata(body.raw)
            marker = Marker(meta.namespace, meta.name, meta.uid)
            (items if self.synced and not self._held else self._held).append(marker)
        elif frame.type == "BOOKMARK":
            self._bookmark(wire.metadata(body.raw).resourceVersion, items)
        elif body.kind in (nodes.KIND, nodes.PATCH_KIND):
            self._node_updates.append(_node_update(frame.type, body))
            if self.synced:
                self._received_version = wire.metadata(body.raw).resourceVersion
        elif self._snapshot is None:
            (self._held if self.batched else items).append(self._increment(frame.type, body))
            # Our controller writes its version into every object: a resumed stream repeats nothing.
            self._received_version = wire.metadata(body.raw).resourceVersion or self._received_version
        elif frame.type == "ADDED":
            put = self._put(body)
            self._snapshot.puts[put.kind, put.value.name] = put
        # Other events before the bookmark concern objects that this Node has not seen, and are ignored.

    def _checkpoint(self, checkpoint: Checkpoint, items: list[Item]) -> None:
        self.batched = True
        self._held.append(checkpoint)
        if self.synced:
            items.extend(self._held)
            self._held = []

    def _bookmark(self, version: str, items: list[Item]) -> None:
        if self._snapshot is not None:
            items.append(self._snapshot)
            items.extend(self._held)
            self._snapshot, self._held = None, []
            self._node_updates = self._node_updates or [NodeUpdate()]
        if version:
            self._received_version = version

    def _increment(self, event: str, body: envelope.Enveloped) -> Item:
        if event == "ADDED" or (event == "MODIFIED" and body.kind in _KINDS):
            return self._put(body)
        if event == "MODIFIED" and body.kind in _PATCHES:
            kind = self._expected(_PATCHES[body.kind])
            return Patched(kind, wire.group_patch(kind, body.raw), body.raw)
        if event == "DELETED" and body.kind in _KINDS:
            return Deleted(self._expected(_KINDS[body.kind]), wire.metadata(body.raw).name, body.raw)
        raise StreamError(f"The controller sent an event {event!r} with an object of kind {body.kind!r}.")

    def _put(self, body: envelope.Enveloped) -> Put:
        if body.kind not in _KINDS:
            raise StreamError(f"The controller sent an object of the unexpected kind {body.kind!r}.")
        kind = self._expected(_KINDS[body.kind])
        return Put(kind, decode(kind, body.raw, self._known), body.raw)

    def _expected(self, kind: Kind) -> Kind:
        if kind not in self.kinds:
            names = ", ".join(sorted(kind.value for kind in self.kinds))
            raise StreamError(f"The controller sent an object of kind {kind.singular} on a watch of {names}.")
        return kind


def decode(kind: Kind, raw: bytes, known: Mapping[str, Policy] | None = None) -> Group | Policy:
    """Decode a policy or group message. Raises WireError."""
    value = wire.policy(raw, known) if kind is Kind.NETWORK_POLICY else wire.group(kind, raw)
    if not value.name:
        raise wire.WireError(f"An object of kind {kind.singular} has no name.")
    return value


def _node_update(event: str, body: envelope.Enveloped) -> NodeUpdate:
    if event == "DELETED":
        return NodeUpdate()
    changed, deleted = nodes.decode(body.raw)
    return NodeUpdate(changed, deleted, body.kind == nodes.KIND, nodes.decode_digest(body.raw))


def _error(body: bytes) -> StreamError:
    """The exception for an ERROR event, whose object is a Status."""
    try:
        status = meta_pb.Status.FromString(envelope.unwrap(body).raw)
    except (envelope.EnvelopeError, DecodeError):
        return StreamError("The controller ended the stream with an error that cannot be decoded.")
    if status.code == 410:
        return Expired(f"The controller has no history since the requested version: {status.message}")
    return StreamError(f"The controller ended the stream: {status.message} (code {status.code})")

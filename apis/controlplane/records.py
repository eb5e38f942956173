"""The versions of policies and groups that the controller's stores hold, and the patches between them.

They implement `apis.record.Record` and `Delta`, and hold protobuf that `apis.controlplane.wire` has encoded.

A group can have 100,000 Pods, and each Pod event creates a version, so records do not copy the members. The
newest record reads them from the current group, its *source*. An older record stores only the changes up to
the next version. If a watch resumes from it, it rebuilds its members by reverting those changes.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Generator, Iterable, Mapping, Sequence
from typing import ClassVar, NamedTuple, Protocol

import msgspec

from apis.controlplane.json import SLICE, to_json, to_json_in_steps
from apis.controlplane.wire import REMOVED_TAG, metadata_field
from apis.record import Media
from compat.tuples import field_at

_NO_LABELS: Mapping[str, str] = {}
_NO_NODES: frozenset[str] = frozenset()
_PROTOBUF = Media.PROTOBUF  # looking a member of an enum up takes as long as a call
_MANY = 64  # from so many members on, a patch keeps them by node
SORTED_AT_ONCE = 4096
JOINED_AT_ONCE = 8192


def _metadata(name: str, uid: str, version: str) -> bytes:
    encoded = name.encode()
    return metadata_field(encoded, encoded if uid is name else uid.encode(), version)


class Member(msgspec.Struct, frozen=True, gc=False):
    """A protobuf-encoded group member and its node. The node is "" if all nodes receive the same members."""

    node: str
    encoded: bytes

    __getitem__ = field_at


class MemberSource(Protocol):
    """Provides the members of a group's newest published version."""

    def published(self, view: str | None) -> list[bytes]:
        """The encoded members, or only those of one node."""

    def larger_than(self, members: int) -> bool:
        """Return whether the group has more than ``members`` members, without building the full list."""


class FixedMembers:
    """A frozen copy of a deleted group's final members.

    ``nodes`` has each member's node, or is None if all nodes receive the same members.
    """

    __slots__ = ("_members", "_nodes")

    def __init__(self, members: list[bytes], nodes: list[str] | None = None) -> None:
        self._members = members
        self._nodes = nodes

    def published(self, view: str | None) -> list[bytes]:
        if view is None or self._nodes is None:
            return list(self._members)
        return [member for member, node in zip(self._members, self._nodes, strict=True) if node == view]

    def larger_than(self, members: int) -> bool:
        return len(self._members) > members


class GroupDelta:
    """The difference between two versions of a group.

    ``replaced`` members differ only in their ports from an added member, which overwrites them at the
    watcher. ``leaving`` nodes lose the group in the next change, and receive only that change.
    """

    __slots__ = ("_by_node", "added", "leaving", "name", "removed", "replaced", "uid", "views")

    def __init__(
        self,
        name: str,
        views: bool,
        added: tuple[Member, ...] = (),
        removed: tuple[Member, ...] = (),
        replaced: tuple[Member, ...] = (),
        leaving: frozenset[str] = frozenset(),
        uid: str = "",
    ) -> None:
        self.name = name
        self.uid = uid or name
        self.views = views
        self.added = added
        self.removed = removed
        self.replaced = replaced
        self.leaving = leaving
        self._by_node: dict[str, tuple[list[Member], list[Member]]] | None = None

    def _views(self) -> dict[str, tuple[list[Member], list[Member]]]:
        """Return the added and removed members by node, computed once for all watchers."""
        if self._by_node is None:
            for _ in self.sort_in_steps():
                pass
            assert self._by_node is not None
        return self._by_node

    def sort_in_steps(self) -> Generator[None, None, None]:
        """Index a large patch's members by node if each node receives only its own. Yields periodically."""
        if not self.views:
            return
        by_node: dict[str, tuple[list[Member], list[Member]]] = {}
        for index, members in enumerate((self.added, self.removed)):
            for start in range(0, len(members), SORTED_AT_ONCE):
                for member in members[start : start + SORTED_AT_ONCE]:
                    view = by_node.get(member.node)
                    if view is None:
                        view = by_node[member.node] = ([], [])
                    view[index].append(member)
                yield
        self._by_node = by_node

    @property
    def nodes(self) -> frozenset[str] | None:
        """The nodes that this patch affects, or None for all."""
        if not self.added and not self.removed:
            return _NO_NODES
        if not self.views:
            return None
        if self._by_node is not None:
            return frozenset(self._by_node) - self.leaving
        return frozenset([member.node for member in (*self.added, *self.removed)]) - self.leaving

    @property
    def kind(self) -> str:
        return "AppliedToGroupPatch" if self.views else "AddressGroupPatch"

    def encode(self, media: Media, view: str | None, version: str) -> bytes | None:
        added: Sequence[Member] = self.added
        removed: Sequence[Member] = self.removed
        if view is not None and self.views:
            if view in self.leaving:
                return None
            if len(added) + len(removed) > _MANY:
                added, removed = self._views().get(view, ((), ()))
            else:
                added = [member for member in added if member.node == view]
                removed = [member for member in removed if member.node == view]
        if not added and not removed:
            return None
        parts = [self._metadata(version)]
        parts.extend([member.encoded for member in added])
        # A removed member differs from an added one by its tag only.
        if removed:
            parts.append(REMOVED_TAG.join([b"", *[member.encoded[1:] for member in removed]]))
        message = b"".join(parts)
        return message if media is _PROTOBUF else to_json(self.kind, message)

    def encode_in_steps(
        self, media: Media, view: str | None, version: str
    ) -> Generator[None, None, bytes] | None:
        """Return a generator that incrementally encodes a large patch shared by all nodes, or None for
        others.
        """
        if self.views or len(self.added) + len(self.removed) <= SLICE:
            return None
        return self._long(media, version)

    def _long(self, media: Media, version: str) -> Generator[None, None, bytes]:
        metadata = self._metadata(version)
        if media is Media.JSON:
            return (yield from to_json_in_steps(self.kind, self._fields(metadata)))
        parts = [metadata]
        for start in range(0, len(self.added), JOINED_AT_ONCE):
            parts.append(b"".join([member.encoded for member in self.added[start : start + JOINED_AT_ONCE]]))
            yield
        for start in range(0, len(self.removed), JOINED_AT_ONCE):
            some = self.removed[start : start + JOINED_AT_ONCE]
            parts.append(REMOVED_TAG.join([b"", *[member.encoded[1:] for member in some]]))
            yield
        return b"".join(parts)

    def _metadata(self, version: str) -> bytes:
        return _metadata(self.name, self.uid, version)

    def _fields(self, metadata: bytes) -> Iterable[bytes]:
        yield metadata
        for member in self.added:
            yield member.encoded
        for member in self.removed:
            yield REMOVED_TAG + member.encoded[1:]

    @property
    def size(self) -> int:
        """The approximate memory that this patch retains, in bytes."""
        return 200 * (len(self.added) + len(self.removed) + len(self.replaced))


class EgressGroupDelta(GroupDelta):
    __slots__ = ()
    kind = "EgressGroupPatch"


def recounted(found: list[bytes], come: Iterable[Member], gone: Iterable[Member]) -> list[bytes]:
    """Revert additions and removals in a member list with duplicates, such as a Service on many nodes."""
    counts = Counter(found)
    counts.subtract([member.encoded for member in come])
    counts.update([member.encoded for member in gone])
    return list(counts.elements())


class GroupRecord:
    """One version of a group."""

    __slots__ = ("_delta", "_next", "_source", "name", "span", "uid")
    kind: ClassVar[str]
    has_views: ClassVar[bool]
    size: ClassVar[int] = 0  # bytes that a version keeps alive: its members are the living group's

    def __init__(self, name: str, span: frozenset[str], source: MemberSource, uid: str = "") -> None:
        """Create a version of a group for the nodes in ``span``. ``uid`` defaults to the name."""
        self.name = name
        self.uid = uid or name
        self.span = span
        self._source: MemberSource | None = source
        self._next: GroupRecord | None = None
        self._delta: GroupDelta | None = None

    @property
    def namespace(self) -> str:
        return ""

    @property
    def labels(self) -> Mapping[str, str]:
        return _NO_LABELS

    @property
    def metadata(self) -> dict[str, str | int]:
        """Return the JSON metadata, without a resourceVersion."""
        return {"name": self.name, "uid": self.uid}

    def superseded(self, successor: GroupRecord, delta: GroupDelta) -> None:
        """Record that ``successor`` replaces this version, whose members are now derived by undoing
        ``delta``.
        """
        self._next, self._delta, self._source = successor, delta, None

    def settled(self, members: FixedMembers) -> None:
        """Store a deleted group's final members, so that this version no longer reads from the live group."""
        self._source = members

    def members(self, view: str | None = None) -> list[bytes]:
        """The encoded members of this version, or only those on one node."""
        if not self.has_views:
            view = None
        if self._source is not None:
            return self._source.published(view)
        deltas: list[GroupDelta] = []
        newest = self
        while newest._next is not None:
            assert newest._delta is not None
            deltas.append(newest._delta)
            newest = newest._next
        assert newest._source is not None
        found = newest._source.published(view)
        kept = dict.fromkeys(found)
        if len(kept) < len(found):
            for delta in reversed(deltas):
                found = recounted(found, delta.added, (*delta.removed, *delta.replaced))
            return found
        for delta in reversed(deltas):
            for member in delta.added:
                if view is None or member.node == view:
                    kept.pop(member.encoded, None)
            for member in (*delta.removed, *delta.replaced):
                if view is None or member.node == view:
                    kept[member.encoded] = None
        return list(kept)

    def encode(self, media: Media, view: str | None, version: str) -> bytes:
        name = self.name.encode()
        uid = name if self.uid is self.name else self.uid.encode()
        source = self._source
        members = source.published(None) if view is None and source is not None else self.members(view)
        message = metadata_field(name, uid, version) + b"".join(members)
        return message if media is _PROTOBUF else to_json(self.kind, message)

    def encode_in_steps(
        self, media: Media, view: str | None, version: str
    ) -> Generator[None, None, bytes] | None:
        """Return a generator that incrementally encodes a large group; None for a small one or one node's
        part.
        """
        if view is not None and self.has_views:
            return None
        if media is Media.JSON:
            return self._json(version) if self._larger_than(SLICE) else None
        return self._protobuf(version) if self._larger_than(JOINED_AT_ONCE) else None

    def _larger_than(self, members: int) -> bool:
        undone = 0  # members that have gone since this version
        newest = self
        while newest._next is not None:
            assert newest._delta is not None
            undone += len(newest._delta.removed)
            newest = newest._next
        assert newest._source is not None
        return undone > members or newest._source.larger_than(members - undone)

    def _protobuf(self, version: str) -> Generator[None, None, bytes]:
        members, parts = self.members(), [self._metadata(version)]
        for start in range(0, len(members), JOINED_AT_ONCE):
            yield
            parts.append(b"".join(members[start : start + JOINED_AT_ONCE]))
        yield
        return b"".join(parts)

    def _json(self, version: str) -> Generator[None, None, bytes]:
        members = self.members()
        yield
        return (yield from to_json_in_steps(self.kind, [self._metadata(version), *members]))

    def _metadata(self, version: str) -> bytes:
        return _metadata(self.name, self.uid, version)

    def tombstone(self, media: Media, version: str) -> bytes:
        message = self._metadata(version)
        return message if media is _PROTOBUF else to_json(self.kind, message)


class AddressGroupRecord(GroupRecord):
    """A version of an AddressGroup. Every node that receives it sees all members."""

    __slots__ = ()
    kind = "AddressGroup"
    has_views = False


class AppliedToGroupRecord(GroupRecord):
    """A version of an AppliedToGroup. Each node receives only its own members."""

    __slots__ = ()
    kind = "AppliedToGroup"
    has_views = True


class EgressGroupRecord(GroupRecord):
    """A version of an EgressGroup. Each node receives only its own members."""

    __slots__ = ()
    kind = "EgressGroup"
    has_views = True


class PolicyRecord(msgspec.Struct, eq=False, gc=False):
    """One version of a policy. ``body`` is the encoded message without its metadata; the sourceRef is its
    last field and begins at ``source_at``."""

    name: str  # the uid of the policy that the user wrote
    generation: int
    span: frozenset[str]
    body: bytes
    source_at: int
    barred_by: str = ""  # the key of a Group that it cannot be applied to, so that no node enforces it
    has_views: ClassVar[bool] = False

    @property
    def namespace(self) -> str:
        return ""

    @property
    def uid(self) -> str:
        return self.name

    @property
    def labels(self) -> Mapping[str, str]:
        return _NO_LABELS

    @property
    def metadata(self) -> dict[str, str | int]:
        """Return the JSON metadata, without a resourceVersion."""
        metadata: dict[str, str | int] = {"name": self.name, "uid": self.name}
        if self.generation:
            metadata["generation"] = self.generation
        return metadata

    def encode(self, media: Media, view: str | None, version: str) -> bytes:
        name = self.name.encode()
        message = metadata_field(name, name, version, self.generation) + self.body
        return message if media is _PROTOBUF else to_json("NetworkPolicy", message)

    @property
    def size(self) -> int:
        """The approximate memory that this record retains, in bytes."""
        return len(self.body)

    def tombstone(self, media: Media, version: str) -> bytes:
        """Encode the metadata and sourceRef, which identify the policy in a DELETED event."""
        return msgspec.structs.replace(self, body=self.body[self.source_at :]).encode(media, None, version)


class Source(NamedTuple):
    """Identifies the user's policy object as ``sourceRef`` does. A cluster-scoped one has the
    Namespace "".
    """

    type: str
    namespace: str
    name: str


class NativePolicyRecord(PolicyRecord, kw_only=True):
    """A version of a tiered policy, with a reference to the custom resource that it was computed from."""

    source: Source


class _SpanOnly:
    """Marks a policy update that changes only which nodes receive it. Nodes that keep it get no event."""

    __slots__ = ()
    kind: ClassVar[str] = "NetworkPolicy"
    nodes: ClassVar[frozenset[str]] = _NO_NODES

    def encode(self, media: Media, view: str | None, version: str) -> bytes | None:
        return None


SPAN_ONLY = _SpanOnly()

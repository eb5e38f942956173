"""What the stores of an API server hold, and what a computation hands to them.

A *record* is one immutable version of one object. A *change* says how one key went from one record to
the next. Both are protocols: the controller's records are made by the computation with their members
already encoded, the lab's are JSON documents; the stores treat them alike.

Bodies carry neither kind nor apiVersion (in JSON) nor the Kubernetes envelope (in protobuf): the server
adds both, so that one encoding serves lists, gets and watch events.
"""

from __future__ import annotations

import enum
from collections.abc import Generator, Mapping
from typing import Protocol, runtime_checkable

import msgspec


class Media(enum.Enum):
    """The encodings in which bodies are kept: YAML and Table are made from JSON on demand."""

    JSON = "json"
    PROTOBUF = "protobuf"


@runtime_checkable
class Record(Protocol):
    """One immutable version of one object.

    ``view`` is the name of the node for which the object is encoded, or None for the whole object. It
    matters only where ``has_views`` is true (AppliedToGroups, EgressGroups: each node sees its own members).
    ``version`` is the resourceVersion to be written into the metadata.
    """

    @property
    def name(self) -> str: ...

    @property
    def namespace(self) -> str:
        """Empty for cluster-scoped objects."""

    @property
    def uid(self) -> str: ...

    @property
    def labels(self) -> Mapping[str, str]: ...

    @property
    def span(self) -> frozenset[str] | None:
        """The nodes whose watches receive the object, or None if the resource is not filtered by node."""

    @property
    def has_views(self) -> bool: ...

    def encode(self, media: Media, view: str | None, version: str) -> bytes:
        """Encode the whole object as a protobuf message or as JSON text, without kind and apiVersion."""

    def tombstone(self, media: Media, version: str) -> bytes:
        """Encode the object for a DELETED event. Control plane objects keep only metadata and sourceRef."""


@runtime_checkable
class Delta(Protocol):
    """The difference between two versions of a group, for watches with a nodeName selector."""

    @property
    def kind(self) -> str:
        """The kind of the patch object, for example ``AddressGroupPatch``."""

    @property
    def nodes(self) -> frozenset[str] | None:
        """The nodes that the patch affects, or None for all. ``encode`` returns None for other nodes."""

    def encode(self, media: Media, view: str | None, version: str) -> bytes | None:
        """Encode the patch for the node ``view``, or return None if that node needs no event."""


@runtime_checkable
class Sliced(Protocol):
    """An optional interface of records and deltas, for encoding large ones in short steps."""

    def encode_in_steps(
        self, media: Media, view: str | None, version: str
    ) -> Generator[None, None, bytes] | None:
        """Return a generator that encodes the object incrementally, or None if it is small enough for
        ``encode``.
        """


class Change(msgspec.Struct, eq=False):
    """The creation (``old`` is None), update or deletion (``new`` is None) of one object.

    A watcher whose selector matches only ``old`` gets DELETED, only ``new`` ADDED, and both MODIFIED. On a
    node's watch, MODIFIED carries the patch ``delta`` if there is one; otherwise it carries the whole object.
    If the patch encodes to None for a watcher, with or without a node, no event is sent.
    """

    resource: str  # the plural name, such as "addressgroups"
    old: Record | None
    new: Record | None
    delta: Delta | None = None

    @property
    def key(self) -> tuple[str, str]:
        """The namespace and name of the changed object."""
        record = self.new if self.new is not None else self.old
        assert record is not None
        return (record.namespace, record.name)

    def __repr__(self) -> str:
        kind = "ADDED" if self.old is None else "DELETED" if self.new is None else "MODIFIED"
        return f"Change({kind} {self.resource} {'/'.join(filter(None, self.key))})"

"""Describe a resource: its names, verbs, table columns and encodings. apiserver.endpoints serves it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from dataclasses import field as dataclass_field
from typing import Any, Protocol

import msgspec

from apis.record import Media
from apis.schemas import definition_name

Object = dict[str, Any]
"""An API object as JSON: a mapping with metadata and whatever the kind has."""

READ_VERBS = ("get", "list", "watch")
WRITE_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")


class Column(msgspec.Struct, frozen=True):
    """A column of ``kubectl get``. ``value`` makes the cell out of the object (JSON form)."""

    name: str
    value: Callable[[Object], Any]
    type: str = "string"  # string, integer, number, boolean, date
    format: str = ""  # "name" for the name column
    description: str = ""
    priority: int = 0  # 1: only with -o wide


class Codec(Protocol):
    """Converts a kind between JSON data and protobuf, for request bodies and computed responses."""

    def decode(self, kind: str, message: bytes) -> Object:
        """Decode a protobuf message. Raises ValueError if it is malformed."""

    def encode(self, kind: str, document: Object) -> bytes:
        """Encode an object as protobuf. Raises ValueError if it does not fit the kind."""


class Subresource(msgspec.Struct, frozen=True):
    """A subresource, such as ``status``. ``kind`` is the kind that it accepts and returns."""

    name: str
    kind: str
    verbs: tuple[str, ...]
    group: str = ""  # of the kind, when it differs from the resource's (Eviction, Scale)
    version: str = ""


@dataclass(frozen=True, slots=True)
class ResourceInfo:
    """Describes one version of an API resource: its names, verbs, columns and encodings."""

    group: str  # empty for the core group
    version: str
    plural: str
    kind: str
    singular: str = ""
    list_kind: str = ""
    namespaced: bool = False
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = READ_VERBS
    columns: tuple[Column, ...] | None = None  # None: Name and Created At
    # Added to the default columns of a get or list if any object has a value. Reads only metadata.
    optional_column: Column | None = None
    has_table: bool = True
    media: frozenset[Media] = frozenset({Media.JSON})
    store: str = ""  # the name under which changes are published; default: plural[.group]
    node_scoped: bool = False  # watches may select nodeName; objects have a span
    field_labels: Mapping[str, Callable[[Object], str]] = dataclass_field(default_factory=dict)
    subresources: tuple[Subresource, ...] = ()
    bookmark_always: bool = False  # a BOOKMARK ends the initial state even for clients that did not ask
    schema: Mapping[str, Any] | None = None  # OpenAPI v3 schema of the kind
    # OpenAPI v3 schemas by definition name, of this kind, of its subresources' kinds, and all they refer to
    definitions: Mapping[str, Mapping[str, Any]] = dataclass_field(default_factory=dict)
    codec: Codec | None = None
    items_typed: bool = False  # a custom resource: items of lists carry their kind, no strategic merge patch
    warning: str = ""  # sent as a Warning header with every response
    not_found_name: str = ""  # the resource's name in NotFound; upstream's control plane uses the singular
    unlisted_verbs: tuple[str, ...] = ()  # those of ``verbs`` that are served, but left out of discovery
    api_version: str = dataclass_field(init=False)  # precomputed: every watch event reads it

    def __post_init__(self) -> None:
        version = f"{self.group}/{self.version}" if self.group else self.version
        object.__setattr__(self, "api_version", version)
        if not self.singular:
            object.__setattr__(self, "singular", self.kind.lower())
        if not self.list_kind:
            object.__setattr__(self, "list_kind", self.kind + "List")
        if not self.store:
            object.__setattr__(self, "store", f"{self.plural}.{self.group}" if self.group else self.plural)

    @property
    def qualified(self) -> str:
        """``plural.group``, as error messages name a resource."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    def definition_name(self, kind: str) -> str:
        """Return the key of a kind's schema in ``definitions``."""
        return definition_name(self.api_version, kind)

    def subresource(self, name: str) -> Subresource | None:
        return next((sub for sub in self.subresources if sub.name == name), None)


def sort_resources(infos: Sequence[ResourceInfo]) -> list[ResourceInfo]:
    """Sort by plural name, as discovery documents do."""
    return sorted(infos, key=lambda info: info.plural)

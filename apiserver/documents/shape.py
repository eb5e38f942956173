"""Describe the structure of built-in and custom kinds, for merging and field ownership.

    struct   named members, each with its own shape (an object with properties, or a map)
    keyed    a list of objects identified by keys        set      a list of distinct scalars
    leaf     owned and replaced as a whole: scalars, atomic lists, maps and types

(Kubernetes API conventions: x-kubernetes-list-type, x-kubernetes-list-map-keys, x-kubernetes-map-type.)
"""

from __future__ import annotations

from typing import Any, Protocol

import msgspec

from apiserver.documents.mergekeys import SET, merge_key


class Shape(Protocol):
    @property
    def sort(self) -> str:
        """How the value is merged: "struct", "keyed", "set" or "leaf"."""

    @property
    def keys(self) -> tuple[str, ...]:
        """The key fields of a keyed list."""

    def member(self, name: str) -> Shape:
        """Return the shape of a struct's member."""

    def element(self) -> Shape:
        """Return the shape of a keyed list's elements."""


class Leaf(msgspec.Struct, frozen=True):
    sort: str = "leaf"
    keys: tuple[str, ...] = ()

    def member(self, name: str) -> Shape:
        return self

    def element(self) -> Shape:
        return self


LEAF = Leaf()


class ListShape(msgspec.Struct, frozen=True):
    """Describes a list for server-side apply in which each element is atomic and has its own field
    manager.
    """

    sort: str
    keys: tuple[str, ...] = ()

    def member(self, name: str) -> Shape:
        return LEAF

    def element(self) -> Shape:
        return LEAF


class MetadataShape(msgspec.Struct, frozen=True):
    """The shape of ObjectMeta: finalizers and ownerReferences merge; other fields are maps or atomic."""

    sort: str = "struct"
    keys: tuple[str, ...] = ()

    def member(self, name: str) -> Shape:
        return _METADATA_LISTS.get(name, UNKNOWN)

    def element(self) -> Shape:
        return LEAF


OBJECT_META = MetadataShape()
_METADATA_LISTS: dict[str, Shape] = {
    "finalizers": ListShape("set"),
    "ownerReferences": ListShape("keyed", ("uid",)),
}


class MergedShape(msgspec.Struct, frozen=True):
    """The shape of the field at ``path``, derived only from merge keys (apiserver.documents.mergekeys)."""

    kind: str
    path: tuple[str, ...] = ()
    inside: bool = False  # an element of the list at the path

    def _key(self) -> str | None:
        return merge_key(self.kind, self.path) if self.path and not self.inside else None

    @property
    def sort(self) -> str:
        key = self._key()
        if key is None:
            return "struct"  # a non-object value is treated as a leaf
        return "set" if key == SET else "keyed"

    @property
    def keys(self) -> tuple[str, ...]:
        key = self._key()
        return (key,) if key else ()

    def member(self, name: str) -> Shape:
        if not self.path and name == "metadata":
            return OBJECT_META
        return MergedShape(self.kind, (*self.path, name))

    def element(self) -> Shape:
        return MergedShape(self.kind, self.path, inside=True)


class SchemaShape(msgspec.Struct, frozen=True):
    """Describes how server-side apply merges a field, based on its OpenAPI schema."""

    schema: dict[str, Any]
    root: bool = False

    @property
    def sort(self) -> str:
        schema = self.schema
        if schema.get("type") == "array":
            return {"map": "keyed", "set": "set"}.get(schema.get("x-kubernetes-list-type", ""), "leaf")
        if schema.get("type") == "object" or self.root:
            return "leaf" if schema.get("x-kubernetes-map-type") == "atomic" else "struct"
        return "leaf"

    @property
    def keys(self) -> tuple[str, ...]:
        return tuple(self.schema.get("x-kubernetes-list-map-keys", ()))

    def member(self, name: str) -> Shape:
        if self.root and name == "metadata":
            return OBJECT_META
        part = self.schema.get("properties", {}).get(name)
        if part is None:
            part = self.schema.get("additionalProperties")
        if isinstance(part, dict):
            return SchemaShape(part)
        # Without a schema, maps are structs and all other values are atomic.
        return UNKNOWN

    def element(self) -> Shape:
        return SchemaShape(self.schema.get("items") or {})


UNKNOWN: Shape = SchemaShape({"type": "object", "x-kubernetes-preserve-unknown-fields": True})

"""What a store has, as an object: a record, the version at which it became current, and its JSON form."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from apis.record import Media, Record
from apiserver.resources import Object, ResourceInfo


class Stored(msgspec.Struct, frozen=True):
    """A record and the version at which it became current."""

    record: Record
    version: int


def view_of(record: Record, node: str) -> str | None:
    """The node, if one is named and sees only its own part of the record."""
    return node if node and record.has_views else None


def object_of(record: Record, node: str = "") -> Object:
    """The record as JSON data, not to be changed. Documents have it at hand, others are decoded."""
    document: Object | None = getattr(record, "document", None)
    if document is None:
        document = msgspec.json.decode(record.encode(Media.JSON, view_of(record, node), ""))
    assert document is not None
    return document


def metadata_of(record: Record) -> Object:
    """The same, possibly without all that is not metadata: a group's members need not be decoded."""
    if (metadata := getattr(record, "metadata", None)) is not None:
        return {"metadata": metadata}
    document: Object | None = getattr(record, "document", None)
    if document is None:
        document = msgspec.json.decode(record.tombstone(Media.JSON, ""))
    assert document is not None
    return document


def ordered_metadata(metadata: Mapping[str, Any], version: str) -> Object:
    """A copy with the resourceVersion after name, namespace and uid, where readers look for it."""
    ordered = {}
    for key in ("name", "generateName", "namespace", "uid"):
        if key in metadata:
            ordered[key] = metadata[key]
    ordered["resourceVersion"] = version
    ordered.update(metadata)
    return ordered


def versioned_metadata(stored: Stored) -> Object:
    """An object with nothing but the metadata that a client sees."""
    return {"metadata": ordered_metadata(metadata_of(stored.record)["metadata"], str(stored.version))}


def full_object(info: ResourceInfo, document: Object, version: int) -> Object:
    """The document as a client sees it. Shares its values: deep-copy before changing."""
    full = {"kind": info.kind, "apiVersion": info.api_version, "metadata": None, **document}
    full["metadata"] = ordered_metadata(document["metadata"], str(version))
    return full

"""Stored records, and their conversion to JSON data."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from apis.record import Media, Record
from apiserver.resources import Object, ResourceInfo
from compat.tuples import field_at


class Stored(msgspec.Struct, frozen=True):
    """A stored object and its resource version."""

    record: Record
    version: int

    __getitem__ = field_at


def view_of(record: Record, node: str) -> str | None:
    """Return ``node`` if it is set and each node receives a different part of the object; otherwise None."""
    return node if node and record.has_views else None


def object_of(record: Record, node: str = "") -> Object:
    """Return the record as read-only JSON data, decoding it if necessary."""
    document: Object | None = getattr(record, "document", None)
    if document is None:
        document = msgspec.json.decode(record.encode(Media.JSON, view_of(record, node), ""))
    assert document is not None
    return document


def metadata_of(record: Record) -> Object:
    """Like `object_of`, but may return only metadata, to avoid decoding a group's members."""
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
    """Return a JSON object with only the stored object's metadata, including its resourceVersion."""
    return {"metadata": ordered_metadata(metadata_of(stored.record)["metadata"], str(stored.version))}


def full_object(info: ResourceInfo, document: Object, version: int) -> Object:
    """Return the document with kind, apiVersion and resourceVersion added. Deep-copy it before
    changing it.
    """
    full = {"kind": info.kind, "apiVersion": info.api_version, "metadata": None, **document}
    full["metadata"] = ordered_metadata(document["metadata"], str(version))
    return full

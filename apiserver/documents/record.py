"""Store JSON documents as records.

A stored document is immutable and has no kind, apiVersion or resourceVersion; these are added when it is
served.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from apis.record import Media
from apiserver.resources import Object
from apiserver.storage.objects import ordered_metadata

_encoder = msgspec.json.Encoder()


class Document:
    """A stored object as JSON data. ``document`` is shared by all readers, so copy it before changing it."""

    __slots__ = ("_json", "_version", "document", "labels", "name", "namespace", "uid")

    span: frozenset[str] | None = None
    has_views = False

    def __init__(self, document: Object) -> None:
        metadata = document["metadata"]
        self.document = document
        self.name: str = metadata.get("name", "")
        self.namespace: str = metadata.get("namespace", "")
        self.uid: str = metadata.get("uid", "")
        self.labels: Mapping[str, str] = metadata.get("labels") or {}
        self._json = b""
        self._version = ""

    def encode(self, media: Media, view: str | None, version: str) -> bytes:
        if media is not Media.JSON:
            raise ValueError("documents have no protobuf form")
        if self._version != version or not self._json:
            self._json = _encoder.encode(self._with_version(version))
            self._version = version
        return self._json

    def tombstone(self, media: Media, version: str) -> bytes:
        """Encode the last state with the deletion's resource version."""
        return _encoder.encode(self._with_version(version))

    def _with_version(self, version: str) -> Object:
        metadata = self.document["metadata"]
        if version:
            metadata = ordered_metadata(metadata, version)
        return {"metadata": metadata, **{k: v for k, v in self.document.items() if k != "metadata"}}

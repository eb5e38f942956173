"""The immutable control plane SupportBundleCollection that agents watch."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, ClassVar

import msgspec

from apis.controlplane import v1beta2
from apis.record import Media

KIND = "SupportBundleCollection"


@dataclass(frozen=True, slots=True, eq=False)
class CollectionRecord:
    """A SupportBundleCollection as served to agents. ``content`` is its JSON without metadata, and has a
    password.
    """

    namespace: ClassVar[str] = ""
    labels: ClassVar[Mapping[str, str]] = {}
    has_views: ClassVar[bool] = False

    name: str
    uid: str
    span: frozenset[str]
    content: Mapping[str, Any] = field(repr=False)

    def encode(self, media: Media, view: str | None, version: str) -> bytes:
        return self._encoded(media, version, self.content)

    def tombstone(self, media: Media, version: str) -> bytes:
        return self._encoded(media, version, {})

    def _encoded(self, media: Media, version: str, content: Mapping[str, Any]) -> bytes:
        metadata = {"name": self.name, "uid": self.uid, "resourceVersion": version}
        message = v1beta2.encode_message(KIND, {"metadata": metadata, **content})
        if media is Media.PROTOBUF:
            return message
        return msgspec.json.encode(v1beta2.decode_message(KIND, message))

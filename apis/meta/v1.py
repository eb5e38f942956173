"""Convert the meta/v1 kinds that every API server needs between JSON and protobuf."""

from __future__ import annotations

from typing import Any

from apis.envelope import wrap
from apis.meta import v1_pb2
from apis.meta.convert import META_RULES, Object, decode, from_json, to_json

_MESSAGES: dict[str, Any] = {
    "Status": v1_pb2.Status,
    "PartialObjectMetadata": v1_pb2.PartialObjectMetadata,
    "PartialObjectMetadataList": v1_pb2.PartialObjectMetadataList,
    "DeleteOptions": v1_pb2.DeleteOptions,
}


def encode_kind(kind: str, document: Object) -> bytes:
    """Encode a meta/v1 object as protobuf, without the envelope. Raises ConvertError."""
    return bytes(from_json(_MESSAGES[kind](), document, META_RULES).SerializeToString())


def decode_kind(kind: str, data: bytes) -> Object:
    """Decode a meta/v1 object from protobuf to JSON data. Raises ConvertError."""
    return to_json(decode(_MESSAGES[kind](), data))


def encode_status(document: Object) -> bytes:
    """Encode a Status as a protobuf response body, including the envelope."""
    return wrap("v1", "Status", encode_kind("Status", document))


def encode_object_meta(metadata: Object) -> bytes:
    """Encode ObjectMeta as protobuf. As in Go, the first eight fields are written even when empty."""
    return bytes(from_json(v1_pb2.ObjectMeta(), metadata, META_RULES).SerializeToString(deterministic=True))


def encode_list_meta(version: str, token: str = "", remaining: int | None = None) -> bytes:
    """Encode ListMeta as protobuf."""
    message = v1_pb2.ListMeta(selfLink="", resourceVersion=version)
    setattr(message, "continue", token)
    if remaining is not None:
        message.remainingItemCount = remaining
    return message.SerializeToString()

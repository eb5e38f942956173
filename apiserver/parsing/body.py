"""Request bodies: decoded by Content-Type, checked against the kind that is expected."""

from __future__ import annotations

import asyncio
from typing import Any

import msgspec
from aiohttp import web

from apis.envelope import EnvelopeError, unwrap
from apis.gojson import syntax
from apis.meta import builtin
from apiserver import errors
from apiserver.parsing.bodylimits import read_bytes
from apiserver.parsing.schemavalidation import Validator, WrongType, named
from apiserver.request import JSON, PROTOBUF, YAML, Context
from apiserver.resources import Codec, Object, ResourceInfo
from runtime import yamltext

_LONG_YAML = 16 * 1024
_LONG_JSON = 128 * 1024  # validated in a thread: megabytes of values take 0.1 s
_LONG_PROTOBUF = 32 * 1024  # a megabyte of small messages takes more than a tenth of a second
_NO_VERSION = "couldn't get version/kind; json parse error: "
_INTO_TYPE = (  # the Go type that kind and apiVersion are looked for in
    'into Go value of type struct { APIVersion string "json:\\"apiVersion,omitempty\\""; '
    'Kind string "json:\\"kind,omitempty\\"" }'
)
_NO_PROTOBUF = "provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]"


def media_type(request: web.BaseRequest) -> str:
    """The Content-Type without parameters, lower case; JSON when there is none."""
    return request.headers.get("Content-Type", JSON).split(";", 1)[0].strip().lower() or JSON


def _summary(raw: bytes) -> str:
    """Return the start of a body for an error message: as text if it looks like JSON, else in hex."""
    if not raw:
        return "<empty>"
    shown = raw[:30].decode("utf-8", "replace") if raw.startswith(b"{") else raw[:30].hex()
    return shown + (" ..." if len(raw) > 30 else "")


def _unrecognized(kind: str, why: object, raw: bytes) -> errors.StatusError:
    return errors.bad_request(
        f"the object provided is unrecognized (must be of type {kind}): {why} ({_summary(raw)})"
    )


def parse_text(raw: bytes, media: str, kind: str) -> Any:
    """Parse JSON or YAML. Raises BadRequest."""
    try:
        return msgspec.json.decode(raw) if media == JSON else yamltext.load(raw)
    except (msgspec.MsgspecError, ValueError, RecursionError) as error:
        why: object = error
        if media == JSON:
            why = f"{_NO_VERSION}{syntax.problem(raw) or error}"
        raise _unrecognized(kind, why, raw) from error


async def parse_body(raw: bytes, media: str, kind: str) -> Any:
    """Like `parse_text`, but long YAML is parsed in a thread because it takes seconds per megabyte."""
    if media == YAML and len(raw) > _LONG_YAML:
        return await asyncio.to_thread(parse_text, raw, media, kind)
    return parse_text(raw, media, kind)


async def read_object(ctx: Context, info: ResourceInfo, kind: str, group: str, version: str) -> Object:
    """Decode the request body and check its kind and apiVersion. Raises 400, 413 or 415."""
    media = media_type(ctx.http)
    api_version = f"{group}/{version}" if group else version
    codec: Codec | None = info.codec
    if codec is None and builtin.knows(api_version, kind):
        codec = builtin.BuiltinCodec(api_version)
    accepted = [JSON, YAML] + ([PROTOBUF] if codec is not None else [])
    if media not in accepted:
        raise errors.unsupported_media_type(accepted)
    raw = await read_bytes(ctx.http)
    if media == PROTOBUF:
        assert codec is not None
        try:
            enveloped = unwrap(raw)
            named_kind = enveloped.kind or kind
            if len(raw) > _LONG_PROTOBUF:
                document = await asyncio.to_thread(codec.decode, named_kind, enveloped.raw)
            else:
                document = codec.decode(named_kind, enveloped.raw)
        except (EnvelopeError, ValueError) as error:
            raise _unrecognized(kind, error if raw.startswith(b"k8s\0") else _NO_PROTOBUF, raw) from error
        document = {"kind": enveloped.kind, "apiVersion": enveloped.api_version, **document}
        _check_type(ctx, document, kind, api_version)
        return _with_metadata(document, kind, api_version)
    document = await parse_body(raw, media, kind)
    if document is None:  # Go decodes null as an empty object
        document = {}
    if not isinstance(document, dict):
        raise _unrecognized(kind, f"{_NO_VERSION}json: cannot unmarshal {named(document)} {_INTO_TYPE}", raw)
    _check_type(ctx, document, kind, api_version)
    if len(raw) > _LONG_JSON:
        await asyncio.to_thread(check_fields, ctx, info, kind, document)
    else:
        check_fields(ctx, info, kind, document)
    return _with_metadata(document, kind, api_version)


def _check_type(ctx: Context, document: Object, kind: str, api_version: str) -> None:
    """Raise BadRequest if the object has an unexpected kind or API version."""
    given_kind, given_version = document.get("kind") or kind, document.get("apiVersion") or api_version
    if (given_kind, given_version) == (kind, api_version):
        return
    version = str(given_version).rpartition("/")[2]
    if not ctx.server.registry.has_kind(str(given_version), str(given_kind)):
        why = f'no kind "{given_kind}" is registered for version "{given_version}"'
    elif given_version != api_version:
        raise errors.bad_request(
            f"the API version in the data ({given_version}) does not match the expected "
            f"API version ({api_version})"
        )
    else:
        why = "unknown conversion"
    raise errors.bad_request(f'{given_kind} in version "{version}" cannot be handled as a {kind}: {why}')


def check_fields(ctx: Context, info: ResourceInfo, kind: str, document: Object) -> None:
    """Validate an object against its kind's schema, if it has one. Raises BadRequest.

    Unknown fields cause an error or a warning, according to ?fieldValidation; they are not removed.
    """
    name = info.definition_name(kind)
    if name not in info.definitions:
        return
    misfit = f'{kind} in version "{info.version}" cannot be handled as a {kind}'
    validator = Validator(info.definitions)
    try:
        validator.check(name, document)
    except WrongType as error:
        raise errors.bad_request(f"{misfit}: {error}") from None
    wish = ctx.query.get("fieldValidation", "")
    if not validator.unknown or wish == "Ignore":
        return
    texts = [f'unknown field "{path}"' for path in validator.unknown]
    if wish == "Strict":
        raise errors.bad_request(f"{misfit}: strict decoding error: {', '.join(texts)}")
    ctx.warnings += texts


_STRING, _NUMBER = str, int
Shape = type | list[type] | dict[str, type]
_METADATA_TYPES: dict[str, Shape] = {
    **dict.fromkeys(("name", "generateName", "namespace", "uid", "resourceVersion", "selfLink"), _STRING),
    **dict.fromkeys(("creationTimestamp", "deletionTimestamp"), _STRING),
    **dict.fromkeys(("generation", "deletionGracePeriodSeconds"), _NUMBER),
    **dict.fromkeys(("labels", "annotations"), dict),
    "finalizers": [_STRING],
    "ownerReferences": [dict],
    "managedFields": [dict],
}


def _fits(value: Any, shape: Shape) -> bool:
    if value is None:
        return True
    if isinstance(shape, list):
        return isinstance(value, list) and all(isinstance(item, shape[0]) for item in value)
    if isinstance(shape, dict):
        return isinstance(value, dict) and all(_fits(value.get(key), kind) for key, kind in shape.items())
    return isinstance(value, shape) and (shape is not _NUMBER or not isinstance(value, bool))


def check_types(value: Object, shapes: dict[str, Shape], what: str) -> None:
    """Raise BadRequest if a field listed in ``shapes`` has the wrong JSON type."""
    for key, shape in shapes.items():
        if not _fits(value.get(key), shape):
            raise errors.bad_request(f"{what}.{key}: a {type(value[key]).__name__} is the wrong type")


def _with_metadata(document: Object, kind: str, api_version: str) -> Object:
    """Return the object with kind, apiVersion and type-checked metadata. Raises BadRequest."""
    metadata = document.get("metadata")
    if metadata is None:
        metadata = {}
    misfit = f'{kind} in version "{api_version.rpartition("/")[2]}" cannot be handled as a {kind}'
    if not isinstance(metadata, dict):
        raise errors.bad_request(
            f"{misfit}: json: cannot unmarshal {named(metadata)} into Go struct field {kind}.metadata "
            "of type v1.ObjectMeta"
        )
    check_types(metadata, _METADATA_TYPES, f"{misfit}: metadata")
    rest = {k: v for k, v in document.items() if k not in ("kind", "apiVersion", "metadata")}
    return {"kind": kind, "apiVersion": api_version, "metadata": metadata, **rest}

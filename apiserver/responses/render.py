"""Render objects, lists and errors in the negotiated format.

Stored bodies are reused, adding kind and apiVersion or the protobuf envelope. Only Table, metadata and YAML
responses are built from Python data.
"""

from __future__ import annotations

import asyncio
import zlib
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

import msgspec
from aiohttp import web

from apis.envelope import field, type_meta, wrap, wrap_typed
from apis.meta import v1 as meta
from apis.record import Media
from apiserver.errors import StatusError, internal, not_acceptable
from apiserver.request import JSON, PROTOBUF, YAML, Context, Form
from apiserver.resources import Object, ResourceInfo
from apiserver.responses import table
from apiserver.responses.indenting import indented
from apiserver.storage.objects import Stored, full_object, metadata_of, object_of
from runtime import yamlwriting

HEADERS = {"Cache-Control": "no-cache, private"}
_WARNING_LIMIT, _MAX_WARNINGS = 256, 64  # warnings quote client input, and header size is limited
GZIP_FROM = 128 * 1024
LONG = 1 << 20  # bytes; longer lists are joined in a thread, where joining releases the GIL
LONG_IN_YAML = 4096  # bytes of JSON: some milliseconds
_encode = msgspec.json.Encoder().encode
# A separate pool: a few large groups would occupy the default executor for seconds.
_YAML_WRITERS = ThreadPoolExecutor(2, "yaml")

T = TypeVar("T")


def text(document: Any, form: Form) -> bytes:
    """Encode data as JSON or YAML. JSON ends with a newline unless it is pretty-printed."""
    if form.media == YAML:
        return yamlwriting.dump(document, sort_keys=True).encode()
    return indented(document) if form.pretty else _encode(document) + b"\n"


def respond(ctx: Context | None, body: bytes, content_type: str, code: int = 200) -> web.Response:
    """Build an HTTP response with the standard headers and the request's warnings."""
    response = web.Response(body=body, status=code, headers=HEADERS)
    response.headers["Content-Type"] = content_type
    if ctx is not None:
        for warning in ctx.warnings[:_MAX_WARNINGS]:
            shown = "".join(sign if sign.isprintable() else "?" for sign in warning[:_WARNING_LIMIT])
            escaped = shown.replace("\\", "\\\\").replace('"', '\\"')
            response.headers.add("Warning", f'299 - "{escaped}"')
    return response


def takes_long(document: Object, form: Form) -> bool:
    """Whether encoding the object as YAML is slow enough to need a thread."""
    return form.media == YAML and len(_encode(document)) > LONG_IN_YAML


async def aside(form: Form, write: Callable[[], T]) -> T:
    """Run ``write`` in a thread. It is skipped if the client disconnects before it starts."""
    threads = _YAML_WRITERS if form.media == YAML else None
    return await asyncio.get_running_loop().run_in_executor(threads, write)


async def finished(ctx: Context, make: Callable[[], web.Response], is_long: bool) -> web.Response:
    """Build the response, in a thread if ``is_long``, and compress it."""
    return await compressed(ctx, await aside(ctx.form, make) if is_long else make())


async def compressed(ctx: Context, response: web.Response) -> web.Response:
    """Gzip a large response in a thread, if the client accepts gzip."""
    body = response.body
    if not isinstance(body, bytes) or len(body) < GZIP_FROM:
        return response
    if "gzip" not in ctx.http.headers.get("Accept-Encoding", "").lower():
        return response

    def squeeze() -> bytes:
        compressor = zlib.compressobj(1, zlib.DEFLATED, 31)
        return compressor.compress(body) + compressor.flush()

    response.body = await asyncio.to_thread(squeeze)
    response.headers["Content-Encoding"] = "gzip"
    response.headers["Vary"] = "Accept-Encoding"
    return response


def failure(form: Form, error: StatusError, ctx: Context | None = None) -> web.Response:
    response = status(form, error.status(), error.code, ctx)
    response.headers.update(error.headers)
    if form.media == JSON and _unterminated(error, ctx):
        response.body = response.body.rstrip(b"\n") if isinstance(response.body, bytes) else response.body
    return response


def _unterminated(error: StatusError, ctx: Context | None) -> bool:
    """Whether Kubernetes sends this error without a trailing newline."""
    return error.code == 406 or (ctx is not None and "as=Table" in ctx.http.headers.get("Accept", ""))


def status(form: Form, document: Object, code: int, ctx: Context | None = None) -> web.Response:
    """Render a Status: an error, or a successful deletion."""
    if form.media == PROTOBUF:
        return respond(ctx, meta.encode_status(document), PROTOBUF, code)
    return respond(ctx, text(document, form), form.media, code)


def typed_json(info: ResourceInfo, body: bytes) -> bytes:
    """Insert kind and apiVersion at the start of an encoded JSON object."""
    head = f'{{"kind":"{info.kind}","apiVersion":"{info.api_version}"'.encode()
    return head + (b"}" if body == b"{}" else b"," + body[1:])


def document_of(ctx: Context, info: ResourceInfo, stored: Stored, node: str = "") -> Object:
    """Return the stored object as JSON data, with kind, apiVersion and resourceVersion.

    Decodes only the part that the response shows. ``node`` selects that node's view.
    """
    record = stored.record
    read = metadata_of(record) if metadata_suffices(ctx, info) else object_of(record, node)
    return full_object(info, read, stored.version)


def metadata_suffices(ctx: Context, info: ResourceInfo) -> bool:
    """Whether the response shows only object metadata."""
    if ctx.form.transform == "Table":
        return info.columns is None and ctx.query.get("includeObject") != "Object"
    return ctx.form.transform != ""


def stored_object(ctx: Context, info: ResourceInfo, stored: Stored, code: int = 200) -> web.Response:
    """Render one stored object."""
    if data_form(ctx.form):
        return plain_object(ctx, info, document_of(ctx, info, stored), code)
    media = Media.PROTOBUF if ctx.form.media == PROTOBUF else Media.JSON
    return encoded_object(ctx, info, stored.record.encode(media, None, str(stored.version)), code)


def encoded_object(ctx: Context, info: ResourceInfo, body: bytes, code: int) -> web.Response:
    if ctx.form.media == PROTOBUF:
        return respond(ctx, wrap(info.api_version, info.kind, body), PROTOBUF, code)
    return respond(ctx, typed_json(info, body) + b"\n", JSON, code)


def plain_object(ctx: Context, info: ResourceInfo, document: Object, code: int = 200) -> web.Response:
    """Render one object given as JSON data with kind and apiVersion."""
    form = ctx.form
    if form.transform == "Table":
        include = table.include_object(ctx.query.get("includeObject", ""))
        metadata = {"resourceVersion": document.get("metadata", {}).get("resourceVersion", "")}
        made = table.table(
            info, [document], include, {k: v for k, v in metadata.items() if v}, form.transform_version
        )
        return respond(ctx, text(made, form), form.media, code)
    if form.transform:
        document = {**table.partial(document), "apiVersion": f"meta.k8s.io/{form.transform_version}"}
    if form.media == PROTOBUF:
        return respond(ctx, _protobuf(info, document), PROTOBUF, code)
    return respond(ctx, text(document, form), form.media, code)


def _protobuf(info: ResourceInfo, document: Object) -> bytes:
    kind, api_version = document.get("kind", ""), document.get("apiVersion", "")
    if kind in ("PartialObjectMetadata", "Status"):
        return wrap(api_version, kind, meta.encode_kind(kind, document))
    if info.codec is None:
        raise not_acceptable((JSON, YAML))
    try:
        return wrap(api_version, kind, info.codec.encode(kind, document))
    except ValueError as error:
        raise internal(str(error)) from error


def stored_list(
    ctx: Context,
    info: ResourceInfo,
    items: Sequence[Stored],
    version: int,
    token: str = "",
    remaining: int | None = None,
) -> web.Response:
    """Render a short list of stored objects. For long lists, see apiserver.responses.sliced."""
    if data_form(ctx.form):
        documents = [document_of(ctx, info, stored) for stored in items]
        return plain_list(ctx, info, documents, str(version), token, remaining)
    media = Media.PROTOBUF if ctx.form.media == PROTOBUF else Media.JSON
    encoded = [stored.record.encode(media, None, str(stored.version)) for stored in items]
    return joined_list(
        ctx,
        info,
        [list_item(ctx.form, info, body) for body in encoded],
        list_metadata(str(version), token, remaining),
    )


def data_form(form: Form) -> bool:
    """Return whether the response format needs decoded objects, so that stored encodings cannot be reused."""
    return bool(form.transform) or form.media == YAML or form.pretty


def list_item(form: Form, info: ResourceInfo, body: bytes) -> bytes:
    if form.media == PROTOBUF:
        return field(2, body)
    return typed_json(info, body) if info.items_typed else body


def joined_list(ctx: Context, info: ResourceInfo, bodies: list[bytes], metadata: Object) -> web.Response:
    if ctx.form.media == PROTOBUF:
        list_meta = meta.encode_list_meta(
            metadata.get("resourceVersion", ""),
            metadata.get("continue", ""),
            metadata.get("remainingItemCount"),
        )
        message = b"".join((field(1, list_meta), *bodies))
        return respond(ctx, wrap_typed(type_meta(info.api_version, info.list_kind), message), PROTOBUF)
    head = {
        "kind": info.list_kind,
        "apiVersion": info.api_version,
        "metadata": metadata,
    }
    body = b"".join((_encode(head)[:-1], b',"items":[', b",".join(bodies), b"]}\n"))
    return respond(ctx, body, JSON)


def list_metadata(version: str, token: str = "", remaining: int | None = None) -> Object:
    metadata: Object = {}
    if version:
        metadata["resourceVersion"] = version
    if token:
        metadata["continue"] = token
    if remaining is not None:
        metadata["remainingItemCount"] = remaining
    return metadata


def plain_list(
    ctx: Context,
    info: ResourceInfo,
    documents: Sequence[Object],
    version: str = "",
    token: str = "",
    remaining: int | None = None,
) -> web.Response:
    """Render a short list of objects with kind and apiVersion. For long lists, see `datalist.DataList`."""
    entries = list(map(list_entries(ctx, info), documents))
    made = list_document(ctx, info, entries, list_metadata(version, token, remaining))
    if ctx.form.media == PROTOBUF:
        return respond(ctx, wrap(made["apiVersion"], made["kind"], list_message(ctx, info, made)), PROTOBUF)
    return respond(ctx, text(made, ctx.form), ctx.form.media)


def list_entries(ctx: Context, info: ResourceInfo) -> Callable[[Object], Object]:
    """Return a function that converts an object to a table row or list item. Raises BadRequest."""
    if ctx.form.transform == "Table":
        include = table.include_object(ctx.query.get("includeObject", ""))
        return lambda document: table.row(info, document, include)
    if ctx.form.transform:
        return table.partial
    if info.items_typed:
        return lambda document: document
    return lambda document: {k: v for k, v in document.items() if k not in ("kind", "apiVersion")}


def list_document(ctx: Context, info: ResourceInfo, entries: list[Any], metadata: Object) -> Object:
    """Wrap rows or items in a Table or List, as its last field."""
    form = ctx.form
    if form.transform == "Table":
        made = table.table(info, (), "None", metadata, form.transform_version)
        return {**made, "rows": entries} if entries else made
    kind, api_version = info.list_kind, info.api_version
    if form.transform:
        kind, api_version = "PartialObjectMetadataList", f"meta.k8s.io/{form.transform_version}"
    return {"kind": kind, "apiVersion": api_version, "metadata": metadata, "items": entries}


def list_message(ctx: Context, info: ResourceInfo, made: Object) -> bytes:
    """Encode a list as protobuf, without the Kubernetes envelope. Raises NotAcceptable."""
    if ctx.form.transform:
        return meta.encode_kind(made["kind"], made)
    if info.codec is None:
        raise not_acceptable((JSON, YAML))
    return info.codec.encode(made["kind"], made)

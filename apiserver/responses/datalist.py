"""Build a list response from Python data, in any format that `render.plain_list` supports.

Objects are encoded and released one by one: encoding or even freeing 75,000 at once would block the loop.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

import msgspec
from aiohttp import web

from apis.envelope import field, wrap
from apis.meta import v1 as meta
from apiserver.errors import not_acceptable
from apiserver.request import JSON, PROTOBUF, YAML, Context
from apiserver.resources import Object, ResourceInfo
from apiserver.responses import render
from apiserver.responses.indenting import STEP, indented
from runtime.pace import Pace

_DEPTH = 2  # nesting of an item: response, then list
_encode = msgspec.json.Encoder().encode


class DataList:
    def __init__(self, ctx: Context, info: ResourceInfo, metadata: Object | None = None) -> None:
        """Start an empty list. Raises BadRequest or NotAcceptable."""
        if ctx.form.media == PROTOBUF and not ctx.form.transform and info.codec is None:
            raise not_acceptable((JSON, YAML))
        self._ctx = ctx
        self._info = info
        self._metadata = metadata or {}
        self._size = 0  # bytes of the texts
        self._entry_of = render.list_entries(ctx, info)
        self._texts: list[bytes] = []

    async def extend(self, documents: Iterable[Object | None]) -> None:
        """Add objects that have kind and apiVersion, skipping None. Yields to the event loop regularly."""
        pace, form = Pace(), self._ctx.form
        for document in documents:
            if document is None:
                pass
            elif render.takes_long(document, form):
                await self.add_large(document)
            else:
                self._add(document)
            if pace.due():
                await pace.yield_to_loop()

    async def add_large(self, document: Object) -> None:
        await render.aside(self._ctx.form, partial(self._add, document))

    def _add(self, document: Object) -> None:
        form, entry = self._ctx.form, self._entry_of(document)
        if form.media == YAML:
            text = render.text([entry], form)  # a list in a mapping is not indented
        elif form.media == JSON:
            text = indented(entry, _DEPTH) if form.pretty else _encode(entry)
        elif form.transform:
            text = field(2, meta.encode_kind("PartialObjectMetadata", entry))
        else:
            assert self._info.codec is not None
            text = field(2, self._info.codec.encode(self._info.kind, entry))
        self._texts.append(text)
        self._size += len(text)

    async def response(self) -> web.Response:
        return await render.finished(self._ctx, self._response, self._size >= render.LONG)

    def _response(self) -> web.Response:
        ctx, form = self._ctx, self._ctx.form
        if form.media == PROTOBUF:
            made = render.list_document(ctx, self._info, [], self._metadata)
            message = b"".join((render.list_message(ctx, self._info, made), *self._texts))
            return render.respond(ctx, wrap(made["apiVersion"], made["kind"], message), PROTOBUF)
        # Splice the items in for a placeholder 0: the last 0 in JSON, a line of its own in YAML.
        around = render.list_document(ctx, self._info, [0] if self._texts else [], self._metadata)
        body = render.text(around, form)
        if self._texts:
            before, _, after = body.rpartition(b"- 0\n" if form.media == YAML else b"0")
            between = b"" if form.media == YAML else b",\n" + STEP * _DEPTH if form.pretty else b","
            body = b"".join((before, between.join(self._texts), after))
        return render.respond(ctx, body, form.media)

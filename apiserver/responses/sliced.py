"""Render and send store responses of any size without blocking the event loop.

Objects are encoded one by one, and large ones incrementally or in a thread.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import groupby

import msgspec
from aiohttp import web

from apis.record import Media
from apiserver.request import JSON, PROTOBUF, Context
from apiserver.resources import Object, ResourceInfo
from apiserver.responses import render, table
from apiserver.responses.datalist import DataList
from apiserver.responses.framecache import SharedFrames
from apiserver.responses.incremental import EncodingRunner, Long, steps_of
from apiserver.storage.objects import Stored, metadata_of, versioned_metadata, view_of
from runtime.pace import paced

PIECE = 256 * 1024  # bytes of an answer that are encrypted at once
PART = 256  # objects whose metadata are read at once

_decode_outline = msgspec.json.Decoder(dict[str, Object | list[msgspec.Raw]]).decode


class StoreRenderer:
    """Renders one resource's get and list responses. Concurrent requests share large encodings."""

    def __init__(self, info: ResourceInfo, makers: EncodingRunner, frames: SharedFrames) -> None:
        self._info = info
        self._makers = makers
        self._frames = frames

    async def one(self, ctx: Context, stored: Stored) -> web.Response:
        if not render.data_form(ctx.form):
            return render.encoded_object(ctx, self._info, await self._body(_media(ctx), stored), 200)
        document = await self._document(ctx, stored)
        info = await self._with_columns(ctx, [stored])
        plain = partial(render.plain_object, ctx, info, document)
        is_long = self._is_large(ctx, stored) or render.takes_long(document, ctx.form)
        return await render.finished(ctx, plain, is_long)

    async def many(
        self,
        ctx: Context,
        items: Sequence[Stored],
        version: int,
        token: str,
        remaining: int | None,
        node: str,
    ) -> web.Response:
        """Render a list. ``node`` selects that node's view of the objects."""
        info, form = await self._with_columns(ctx, items), ctx.form
        metadata = render.list_metadata(str(version), token, remaining)
        if render.data_form(form):
            return await self._as_data(ctx, DataList(ctx, info, metadata), items, node)
        media, bodies, size = _media(ctx), [], 0
        async for stored in paced(items):
            view = view_of(stored.record, node)
            bodies.append(render.list_item(form, info, await self._body(media, stored, view)))
            size += len(bodies[-1])
        joined = partial(render.joined_list, ctx, info, bodies, metadata)
        return await render.finished(ctx, joined, size >= render.LONG)

    async def _as_data(
        self, ctx: Context, answer: DataList, items: Sequence[Stored], node: str
    ) -> web.Response:
        if render.metadata_suffices(ctx, self._info):
            await answer.extend(map(versioned_metadata, items))
            return await answer.response()
        async for is_large, run in paced(groupby(items, partial(self._is_large, ctx, node=node))):
            if is_large:
                for stored in run:
                    await answer.add_large(await self._document(ctx, stored))
            else:
                await answer.extend(render.document_of(ctx, self._info, stored, node) for stored in run)
        return await answer.response()

    def _is_large(self, ctx: Context, stored: Stored, node: str = "") -> bool:
        """Whether the response includes the members of a large group."""
        if render.metadata_suffices(ctx, self._info):
            return False
        return steps_of(stored.record, Media.JSON, view_of(stored.record, node), 0) is not None

    async def _with_columns(self, ctx: Context, items: Sequence[Stored]) -> ResourceInfo:
        if ctx.form.transform == "Table" and (column := self._info.optional_column):
            async for start in paced(range(0, len(items), PART)):
                if any(column.value(metadata_of(stored.record)) for stored in items[start : start + PART]):
                    return replace(self._info, columns=(*table.DEFAULT_COLUMNS, column))
        return self._info

    async def _body(self, media: Media, stored: Stored, view: str | None = None) -> bytes:
        """The object as it is stored, without kind and apiVersion."""
        record, frames = stored.record, self._frames
        if (steps := steps_of(record, media, view, stored.version)) is None:
            return record.encode(media, view, str(stored.version))
        key = ("body", media, stored.version)
        with frames:
            made = await self._makers.text(Long(key, lambda: frames.get(key), lambda: steps), initial=True)
            return frames.keep(key, made)

    async def _document(self, ctx: Context, stored: Stored) -> Object:
        """Return the object as data. For JSON responses, the members of a large group stay encoded."""
        info = self._info
        if not self._is_large(ctx, stored):
            return render.document_of(ctx, info, stored)
        outline: Object = _decode_outline(await self._body(Media.JSON, stored))
        await asyncio.sleep(0)
        if ctx.form.media != JSON or info.columns is not None:
            for name, value in outline.items():
                if isinstance(value, list):
                    outline[name] = [msgspec.json.decode(each) async for each in paced(value)]
        return {"kind": info.kind, "apiVersion": info.api_version, **outline}


def _media(ctx: Context) -> Media:
    return Media.PROTOBUF if ctx.form.media == PROTOBUF else Media.JSON


def send_in_pieces(response: web.StreamResponse) -> None:
    """Stream a long response body as the client reads it, instead of encrypting and buffering it all."""
    if isinstance(response, web.Response) and isinstance(body := response.body, bytes) and len(body) > PIECE:
        response.body = _pieces(body)
        response.headers["Content-Length"] = str(len(body))


async def _pieces(body: bytes) -> AsyncIterator[bytes]:
    async for start in paced(range(0, len(body), PIECE)):
        yield body[start : start + PIECE]

"""Serve conversion webhooks, which convert custom resources between API versions.

    Conversion(server).path("/convert/ippool", convert_pool)

A converter takes the object and the target version and returns the new object; its apiVersion is set
automatically. A ConversionError for any object fails the whole review with that message.

The path is unauthenticated, so large reviews run off the event loop: in a thread up to 1 MiB, and in a
subprocess if they are larger or have very many values.
"""

from __future__ import annotations

import functools
import pickle
from typing import Final

import msgspec
from aiohttp import web

from apiserver.errors import too_large
from apiserver.parsing.bodylimits import read_bytes
from apiserver.request import JSON, YAML, Context
from apiserver.server import ApiServer
from apiserver.webhooks.conversionreview import Converter, Unreadable, convert_review
from apiserver.webhooks.limits import ARRIVAL, Reservation
from apiserver.webhooks.valuecount import dense
from apiserver.webhooks.workerprocess import TooCostly, run_in_subprocess
from runtime import yamlwriting

# A list is converted in one review, and kube-apiserver chooses the page size.
MAX_REVIEW: Final = 32 * 1024 * 1024
LARGE: Final = 64 * 1024  # bytes; a larger review is handled in a thread
HUGE: Final = 1024 * 1024  # and a still larger one in a process
MANY: Final = 1_000  # JSON values, which make a review large whatever its length
VERY_MANY: Final = 10_000
MAX_YAML: Final = 256 * 1024  # it takes seconds per megabyte, and kube-apiserver speaks JSON

# As Go escapes HTML.
_ESCAPES: Final = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"})


class Conversion:
    """Registers converters on a server."""

    def __init__(self, server: ApiServer) -> None:
        self._server = server

    def path(self, path: str, converter: Converter) -> None:
        pickle.dumps(converter)  # fail early if it cannot be sent to a subprocess

        async def serve(ctx: Context) -> web.StreamResponse:
            async with self._server.holding.room(ctx.http, MAX_REVIEW) as stay:
                return await _answer(ctx, stay, converter)

        # See apiserver.admission.
        self._server.path(path, serve, long_running=True)


async def _answer(ctx: Context, stay: Reservation, converter: Converter) -> web.StreamResponse:
    body = await read_bytes(ctx.http, MAX_REVIEW, ARRIVAL)
    content_type = ctx.http.headers.get("Content-Type", "")
    if content_type not in (JSON, YAML):
        return _text(415, f"Invalid Content-Type={content_type}, expected {JSON} or {YAML}")
    accept = ctx.http.headers.get("Accept", "")
    media = _accepted(accept)
    if YAML in (content_type, media) and len(body) > MAX_YAML:
        raise too_large(MAX_YAML)
    try:
        review = await _converted(stay, body, converter, is_yaml=content_type == YAML)
    except Unreadable as error:
        text = body[: 4 * 4096].decode("utf-8", "replace")
        return _text(400, f"failed to deserialize body ({text[:4096]}) with error {error}")
    if media is None:
        return _text(400, f"invalid accept header `{accept}`", escape=False)
    if media == YAML:
        return web.Response(body=await stay.in_thread(_yaml, review), content_type=YAML)
    return web.Response(body=review, content_type=JSON)


async def _converted(stay: Reservation, body: bytes, converter: Converter, *, is_yaml: bool) -> bytes:
    """Convert a review inline, in a thread or in a subprocess, depending on its size. Raises Unreadable."""
    work = functools.partial(convert_review, converter=converter, is_yaml=is_yaml)
    if len(body) <= LARGE and not is_yaml and not dense(body, MANY):
        return work(body)
    if len(body) <= HUGE and not dense(body, VERY_MANY):
        return await stay.in_thread(work, body)
    try:
        async with stay.turn():
            return await run_in_subprocess(work, body)
    except TooCostly:
        raise Unreadable("converting it takes more time or memory than objects of its size can") from None
    except ValueError as error:
        raise Unreadable(str(error)) from None


def _accepted(accept: str) -> str | None:
    """Choose JSON or YAML, whichever the Accept header names first. The default is JSON."""
    for clause in accept.split(","):
        media = clause.split(";", 1)[0].strip().lower()
        if media in ("", "*/*", "application/*", JSON):
            return JSON
        if media == YAML:
            return YAML
    return None


def _yaml(review: bytes) -> bytes:
    return yamlwriting.dump(msgspec.json.decode(review)).encode()


def _text(code: int, sentence: str, *, escape: bool = True) -> web.Response:
    # Antrea escapes what it quotes, so that no browser takes it for HTML.
    return web.Response(text=(sentence.translate(_ESCAPES) if escape else sentence) + "\n", status=code)

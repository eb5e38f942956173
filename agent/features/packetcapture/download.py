"""Serve capture files on the agent's API, also while they grow."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress

from aiohttp import web

from agent.features.packetcapture.capture import Capture
from apis import pcapng
from apiserver import errors
from apiserver.request import Context

CHUNK = 1 << 18  # bytes read at once
_MISSING = "the capture has no file; files are lost when the agent's Pod is replaced, so capture again"


class DownloadHandler:
    """Sends up to ``limitBytes`` bytes from ``offset``. ``find`` returns the capture with a UID."""

    def __init__(self, find: Callable[[str], Capture | None]) -> None:
        self._find = find

    async def __call__(self, ctx: Context) -> web.StreamResponse:
        if ctx.http.method != "GET":
            raise errors.method_not_allowed()
        capture = self._find(ctx.query.get("uid", ""))
        if capture is None or not (size := capture.progress.size):
            raise errors.StatusError(404, "NotFound", _MISSING)
        start = min(size, _byte_count(ctx, "offset", 0))
        end = min(size, start + _byte_count(ctx, "limitBytes", size))
        try:
            file = await asyncio.to_thread(capture.path.open, "rb")
        except FileNotFoundError as error:
            raise errors.StatusError(404, "NotFound", _MISSING) from error
        response = web.StreamResponse(headers={"Content-Type": pcapng.MEDIA_TYPE})
        response.content_length = end - start
        with file, suppress(ConnectionError):
            # Meanwhile, another capture may have taken the file's name.
            if self._find(capture.request.metadata.uid) is not capture:
                raise errors.StatusError(404, "NotFound", _MISSING)
            await response.prepare(ctx.http)
            for offset in range(start, end, CHUNK):
                length = min(CHUNK, end - offset)
                await response.write(await asyncio.to_thread(os.pread, file.fileno(), length, offset))
        return response


def _byte_count(ctx: Context, name: str, default: int) -> int:
    text = ctx.query.get(name, str(default))
    if not text.isdecimal() or len(text) > 18:
        raise errors.bad_request(f"{name} must be a number of bytes")
    return int(text)

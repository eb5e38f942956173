"""Read request bodies with a size limit and a timeout."""

from __future__ import annotations

import asyncio

from aiohttp import web

from apiserver import errors

MAX_BODY = 3 * 1024 * 1024
BODY_SECONDS = 60.0


async def read_bytes(request: web.BaseRequest, limit: int = MAX_BODY, seconds: float | None = None) -> bytes:
    """The raw body. Raises 413 beyond the limit, 408 when it does not arrive in time, 400 if compressed."""
    seconds = BODY_SECONDS if seconds is None else seconds
    encoding = request.headers.get("Content-Encoding", "identity")
    if encoding.lower() != "identity":
        raise errors.bad_request(
            f"the request body has the Content-Encoding {encoding[:40]}; send it uncompressed"
        )
    if request.content_length is not None and request.content_length > limit:
        raise errors.too_large(limit)
    chunks: list[bytes] = []
    size = 0
    try:
        async with asyncio.timeout(seconds):
            async for chunk in request.content.iter_any():
                size += len(chunk)
                if size > limit:
                    raise errors.too_large(limit)
                chunks.append(chunk)
    except TimeoutError:
        raise errors.StatusError(408, "Timeout", f"the body did not arrive within {seconds:.0f} s") from None
    except web.RequestPayloadError as error:
        raise errors.bad_request(f"the request body could not be read: {error}") from error
    # A long join releases the GIL.
    return await asyncio.to_thread(b"".join, chunks) if size > MAX_BODY else b"".join(chunks)

"""Read a watch as batches of events, one batch per socket read."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable

import msgspec

from apis.envelope import (
    EnvelopeError,
    JSONWatchDecoder,
    ProtobufWatchDecoder,
    WatchFrame,
)
from client.errors import ApiError, ConnectionFailed, Status
from client.nesting import shallow
from client.rest import JSON, PROTOBUF, Query, RestClient

MAX_FRAME = 64 << 20  # bytes; an AddressGroup of 100,000 members takes about 8 MB

__all__ = ["MAX_FRAME", "WatchFrame", "watch"]


class _JSONDecoder(JSONWatchDecoder):
    def _event(self, line: bytes) -> WatchFrame:
        try:
            return JSONWatchDecoder._event(self, line)
        except RecursionError:
            return JSONWatchDecoder._event(self, shallow(line))


async def watch(
    client: RestClient,
    path: str,
    query: Query | None = None,
    *,
    protobuf: bool = False,
    idle_timeout: float | None = None,
    max_frame: int = MAX_FRAME,
    on_open: Callable[[], None] = lambda: None,
) -> AsyncGenerator[list[WatchFrame], None]:
    """Yield batches of watch events until the server ends the watch or the iterator is closed.

    ``query`` must include ``watch=1`` and any ``resourceVersion``. Objects are JSON text or enveloped
    protobuf (``apis.envelope.unwrap``). Raises ApiError, or ConnectionFailed (also for a malformed stream).
    ``on_open`` is called when the server has accepted the watch.
    """
    decoder = ProtobufWatchDecoder(max_frame) if protobuf else _JSONDecoder(max_frame)
    accept = f"{PROTOBUF};stream=watch, {PROTOBUF}" if protobuf else JSON
    async with client.stream(path, query=query, accept=accept, idle_timeout=idle_timeout) as chunks:
        on_open()
        try:
            async for chunk in chunks:
                events = decoder.feed(chunk)
                if events:
                    yield events
        except EnvelopeError as error:
            raise ConnectionFailed(f"{client.endpoint.url}{path}: not a watch: {error}") from error


def error_of(event: WatchFrame, url: str = "") -> ApiError:
    """The error that an ERROR event of a JSON watch carries."""
    error = ApiError.from_body(500, "watch ended by an ERROR event", event.object, url)
    try:
        error.status = msgspec.json.decode(event.object, type=Status).code or 500
    except (msgspec.DecodeError, UnicodeDecodeError):
        pass
    return error

"""Send a watcher's queued events as a chunked HTTP response.

One coroutine per watch encodes events and writes them in bounded batches. If the client stops reading, events
queue up until the watcher's limit closes the watch. Streams share the event loop through
`runtime.pace.WatchScheduler`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from typing import Protocol

from aiohttp import HttpVersion11, web

from apiserver.connections.tls import direct_writer
from apiserver.request import Context
from apiserver.responses.framecache import SharedFrames
from apiserver.responses.incremental import EncodingRunner, Long
from apiserver.watch.broadcast import WatcherGroups, chunk
from apiserver.watch.events import EventEncoder, encode_event, incremental_encoding
from apiserver.watch.snapshot import Snapshot
from apiserver.watch.watcher import Watcher
from runtime.pace import WatchScheduler

_log = logging.getLogger(__name__)

JOIN_BYTES = 16 * 1024
"""Frames are batched up to about one TLS record. Larger writes would permanently grow OpenSSL's buffers, on
each of thousands of connections."""

PIECE_BYTES = 64 * 1024
"""A frame that is longer is written in pieces of this size. Copies of larger ones would need fresh pages."""

STUCK_SECONDS = 30.0
"""A write that is blocked for this long ends the watch, to free its queued events."""


class Source(Protocol):
    """The shared state that streams use from apiserver.stores."""

    audiences: WatcherGroups
    frames: SharedFrames
    makers: EncodingRunner
    turns: WatchScheduler

    def unwatch(self, watcher: Watcher) -> None: ...


class Sender:
    """Encodes a snapshot and then a watcher's events, and passes the bytes to ``write``.

    ``offer`` sends a chunk without waiting, or returns False. It lets `apiserver.watch.broadcast` serve an
    up-to-date stream without waking its coroutine.
    """

    def __init__(
        self,
        stores: Source,
        watcher: Watcher,
        encoder: EventEncoder,
        write: Callable[[bytes], Awaitable[object]],
        offer: Callable[[bytes], bool] | None = None,
    ) -> None:
        self._frames = stores.frames
        self._turns = stores.turns
        self._makers = stores.makers
        self._audiences = stores.audiences
        self._watcher = watcher
        self._encoder = encoder
        self._write = write
        self._offer = offer
        self._buffer: list[bytes] = []
        self._size = 0

    async def send_initial(self, snapshot: Snapshot, first: Iterable[bytes]) -> None:
        """Send the snapshot, then the frames in ``first`` (markers and the bookmark)."""
        with self._frames:
            initial, due = self._encoder.initial, self._turns.due
            for step in snapshot.steps():
                frame = b"" if step is None else initial(*step)
                if isinstance(frame, Long):
                    frame = await self._makers.text(frame, True)
                if self._size + len(frame) < JOIN_BYTES and not due(True):  # fast path: no await
                    self._buffer.append(frame)
                    self._size += len(frame)
                else:
                    await self._add(frame, initial=True)
        snapshot.release()
        for frame in first:
            await self._add(frame, initial=True)
        await self._flush()

    async def send_changes(self) -> None:
        """Send events until the watcher is closed."""
        watcher, offer = self._watcher, self._offer
        audience = self._audiences.of(watcher, self._encoder) if offer is not None else None
        while not watcher.closed:
            while (due := watcher.take()) is not None:
                long = incremental_encoding(self._encoder, due)
                frame = await self._makers.text(long, False) if long else encode_event(self._encoder, due)
                await self._add(frame, initial=False)
            await self._flush()
            if watcher.is_behind:
                continue
            if audience is None or offer is None:
                await watcher.wait()
                continue
            audience.join(watcher, offer)
            try:
                await watcher.wait()
            finally:
                audience.leave(watcher)

    async def _add(self, frame: bytes, initial: bool) -> None:
        if len(frame) > PIECE_BYTES:
            await self._flush()
            await self._write_long(frame, initial)
        elif frame:
            self._buffer.append(frame)
            self._size += len(frame)
            if self._size >= JOIN_BYTES:
                await self._flush()
        if self._turns.due(initial):
            await self._turns.yield_to_loop(initial)

    async def _write_long(self, frame: bytes, initial: bool) -> None:
        """Write a long frame in pieces, because TLS encrypts and buffers each write whole."""
        for start in range(0, len(frame), PIECE_BYTES):
            await self._write(frame[start : start + PIECE_BYTES])
            if self._turns.due(initial):
                await self._turns.yield_to_loop(initial)

    async def _flush(self) -> None:
        if self._size:
            data = self._buffer[0] if len(self._buffer) == 1 else b"".join(self._buffer)
            self._buffer.clear()
            self._size = 0
            if self._offer is None or not self._offer(chunk(data)):
                await self._write(data)


class WatchStream:
    """Sends the initial state and then the watcher's events as an HTTP response."""

    def __init__(self, ctx: Context, stores: Source, watcher: Watcher, encoder: EventEncoder) -> None:
        self._ctx = ctx
        self._stores = stores
        self._watcher = watcher
        self._response = web.StreamResponse(
            headers={"Content-Type": encoder.content_type, "Cache-Control": "no-cache, private"}
        )
        self._encoder = encoder

    async def run(self, snapshot: Snapshot, first: Iterable[bytes], timeout: float) -> web.StreamResponse:
        """Runs until the client leaves, the time is over, or the watcher is closed."""
        response = self._response
        if is_chunked := self._ctx.http.version >= HttpVersion11:  # older clients read until the end
            response.enable_chunked_encoding()
        try:
            await response.prepare(self._ctx.http)
            transport = self._ctx.http.transport
            offer = direct_writer(transport) if is_chunked and transport is not None else None
            # Keep this local: as an attribute it would form a reference cycle that holds the connection.
            sender = Sender(self._stores, self._watcher, self._encoder, self._write, offer)
            async with asyncio.timeout(timeout):
                await sender.send_initial(snapshot, first)
                await sender.send_changes()
        except TimeoutError:
            pass
        except ConnectionError:
            if self._watcher.closed:
                _log.info("watch %s ended: %s", self._ctx.info.path, self._watcher.closed)
            return response  # the client disconnected or was dropped
        finally:
            self._stores.unwatch(self._watcher)
        if self._watcher.closed:
            _log.info("watch %s ended: %s", self._ctx.info.path, self._watcher.closed)
        try:
            await response.write_eof()
        except ConnectionError:
            pass
        return response

    async def _write(self, data: bytes) -> None:
        try:
            async with asyncio.timeout(STUCK_SECONDS):
                await self._response.write(data)
        except TimeoutError:
            self._watcher.close(f"the client has read nothing for {STUCK_SECONDS:g} s")
            if (transport := self._ctx.http.transport) is not None:
                transport.abort()  # a closing handshake would wait for the same client
            raise ConnectionError(self._watcher.closed) from None

"""The sending half of a watch: from a watcher's queue to a chunked HTTP answer.

One coroutine per watch. It encodes what is due, joins it up to a bound, and writes it in one go; a client
that does not read makes the write wait, and what comes meanwhile queues up in the watcher until its bound
closes it. All streams of a process share the event loop by `apiserver.pace.Turns`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from typing import Protocol

from aiohttp import HttpVersion11, web

from apiserver.connections.tls import offering
from apiserver.pace import Turns
from apiserver.request import Context
from apiserver.responses.framecache import SharedFrames
from apiserver.responses.incremental import Long, Makers
from apiserver.watch.broadcast import Audiences, chunk
from apiserver.watch.events import EventEncoder, frame_of, long_of
from apiserver.watch.snapshot import Snapshot
from apiserver.watch.watcher import Watcher

_log = logging.getLogger(__name__)

JOIN_BYTES = 16 * 1024
"""Frames are joined up to about this size before they are written: a TLS record. Whatever is written at once
is memory for as long as the connection lives: OpenSSL's buffers do not shrink, and there are thousands."""

PIECE_BYTES = 256 * 1024
"""A frame that is longer is written in pieces of this size."""

STUCK_SECONDS = 30.0
"""A write that no byte of which can go out for so long ends the watch: what queues up behind it is memory."""


class Source(Protocol):
    """What the streams of a process share: apiserver.stores."""

    audiences: Audiences
    frames: SharedFrames
    makers: Makers
    turns: Turns

    def unwatch(self, watcher: Watcher) -> None: ...


class Sender:
    """Turns a snapshot and then what is due to a watcher into bytes, and hands them to ``write``.

    ``offer`` takes a chunk without waiting; it returns False, and has not taken it, where it cannot do so at
    the moment. With it, a stream that keeps up is served without its coroutine: see
    `apiserver.watch.broadcast`.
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
        """``first`` are frames to be sent after the snapshot: the bookmark, and markers."""
        with self._frames:
            initial, due = self._encoder.initial, self._turns.due
            for step in snapshot.steps():
                frame = b"" if step is None else initial(*step)
                if isinstance(frame, Long):
                    frame = await self._makers.text(frame, True)
                if self._size + len(frame) < JOIN_BYTES and not due():  # nearly all: nothing to wait for
                    self._buffer.append(frame)
                    self._size += len(frame)
                else:
                    await self._add(frame, initial=True)
        snapshot.release()
        for frame in first:
            await self._add(frame, initial=True)
        await self._flush()

    async def send_changes(self) -> None:
        """Returns when the watcher is closed."""
        watcher, offer = self._watcher, self._offer
        audience = self._audiences.of(watcher, self._encoder) if offer is not None else None
        while not watcher.closed:
            while (due := watcher.take()) is not None:
                long = long_of(self._encoder, due)
                frame = await self._makers.text(long, False) if long else frame_of(self._encoder, due)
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
        if self._turns.due():
            await self._turns.rest(initial)

    async def _write_long(self, frame: bytes, initial: bool) -> None:
        """Piece by piece: what is handed to TLS at once is encrypted, and kept, at once."""
        for start in range(0, len(frame), PIECE_BYTES):
            await self._write(frame[start : start + PIECE_BYTES])
            if self._turns.due():
                await self._turns.rest(initial)

    async def _flush(self) -> None:
        if self._size:
            data = self._buffer[0] if len(self._buffer) == 1 else b"".join(self._buffer)
            self._buffer.clear()
            self._size = 0
            if self._offer is None or not self._offer(chunk(data)):
                await self._write(data)


class WatchStream:
    """Sends an initial state and then everything that the watcher has due, as an HTTP answer."""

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
            offer = offering(transport) if is_chunked and transport is not None else None
            # No attribute: connection and all would be a circle, and stay until the collector comes.
            sender = Sender(self._stores, self._watcher, self._encoder, self._write, offer)
            async with asyncio.timeout(timeout):
                await sender.send_initial(snapshot, first)
                await sender.send_changes()
        except TimeoutError:
            pass
        except ConnectionError:
            if self._watcher.closed:
                _log.info("watch %s ended: %s", self._ctx.info.path, self._watcher.closed)
            return response  # the client has left, or was sent away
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

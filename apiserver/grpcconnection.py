"""The server side of a gRPC connection, built on h2, for methods with a single response message.

grpcio's server costs an agent 13 MB, plus 100 µs per message, and upstream's agents send one message per flow
record. Here a call receives all buffered messages as a batch. A connection runs one handler at a time.
Meanwhile only PINGs are answered, to satisfy client keepalives, and flow control holds back messages.
Compression is unsupported.
"""

from __future__ import annotations

import asyncio
import struct
import sys
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Protocol

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import ProtocolError, StreamClosedError
from h2.settings import SettingCodes, Settings

from runtime.http2 import CONTINUATION, DATA, FRAME_HEADER, MAX_FRAME, frames
from runtime.pace import Pace

MAX_MESSAGE = 4 << 20
MAX_CALLS = 8  # concurrent, per connection
STALL_SECONDS = 30.0  # timeout for the preface, a partial frame or message, and sending a response
RESOURCE_EXHAUSTED, UNIMPLEMENTED, INTERNAL = 8, 12, 13

_PREFACE = 24  # bytes
_WINDOW = 1 << 18  # flow control window
_MAX_HEADERS = 1 << 14  # for all non-DATA frames: h2 parses them in one step, at up to 2 µs a byte
_SENT_FRAME = 1 << 14  # the frame size that every peer accepts
_PREFIX = struct.Struct("!BI")  # of a message: compressed, length
_PING = FRAME_HEADER.pack(8 << 8 | 6, 0, 0)  # the header of a valid PING request
_SLOW_SECONDS = 0.05  # after which a handler no longer delays PINGs
_READ_AHEAD = 4 * _WINDOW  # bytes: more than a peer that obeys flow control sends during one handler
_CUT = "the call has ended in the middle of a message"
_HEADERS = ((":status", "200"), ("content-type", "application/grpc"))


class StatusError(Exception):
    """Fails a gRPC call with a status code and a plain ASCII message."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


class Call(Protocol):
    async def take(self, messages: list[bytes]) -> None: ...

    async def answer(self) -> bytes:
        """Return the response, after the client has sent its last message."""


class Unary:
    """A call with one request."""

    def __init__(self, method: Callable[[bytes], Awaitable[bytes]]) -> None:
        self._method = method
        self._requests: list[bytes] = []

    async def take(self, messages: list[bytes]) -> None:
        self._requests += messages
        if len(self._requests) > 1:
            raise StatusError(UNIMPLEMENTED, "this method takes one request")

    async def answer(self) -> bytes:
        if not self._requests:
            raise StatusError(UNIMPLEMENTED, "this method takes one request")
        return await self._method(self._requests[0])


@dataclass(slots=True)
class _Stream:
    call: Call
    received: bytearray = field(default_factory=bytearray)


class _Inbox:
    """Frames that have been read from the peer and not processed yet."""

    def __init__(self) -> None:
        self.partial = bytearray()  # the beginning of the next frame
        self.pings: deque[bytes] = deque()
        self._others: deque[bytes] = deque()  # older than the unsorted frames
        self._unsorted: deque[bytes] = deque()
        self._size = 0  # memory of ``_others``
        self._error: ProtocolError | None = None

    @property
    def full(self) -> bool:
        return self._size > _READ_AHEAD or self._error is not None

    def feed(self, data: bytes) -> None:
        self.partial += data
        try:
            self._unsorted.extend(frames(self.partial))
        except ProtocolError as error:
            self._error = error

    def separate_pings(self) -> None:
        """Move PINGs ahead of the other frames."""
        while self._unsorted:
            frame = self._unsorted.popleft()
            if frame.startswith(_PING):
                self.pings.append(frame)
            else:
                self._others.append(frame)
                self._size += sys.getsizeof(frame)

    def pop(self) -> bytes | None:
        """Return the next frame. Raises ProtocolError once the frames before an invalid one are taken."""
        if self.pings:
            return self.pings.popleft()
        if self._others:
            self._size -= sys.getsizeof(self._others[0])
            return self._others.popleft()
        if self._unsorted:
            return self._unsorted.popleft()
        if self._error is not None:
            raise self._error
        return None


class GRPCConnection:
    def __init__(
        self,
        methods: Mapping[str, Callable[[], Call]],
        refused: Callable[[StatusError], None],
    ) -> None:
        """Set up a connection that serves ``methods``, keyed by "/package.Service/Method".

        ``refused`` is called for each failed call.
        """
        self._methods = methods
        self._refused = refused
        self._http = H2Connection(H2Configuration(client_side=False, header_encoding="latin-1"))
        self._http.max_inbound_frame_size = MAX_FRAME
        self._inbox = _Inbox()
        self._streams: dict[int, _Stream] = {}
        self._unsent: dict[int, bytes] = {}  # response data waiting for flow control

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve until the peer disconnects. Raises OSError, also if the peer does not speak HTTP/2."""
        sizes = {SettingCodes.INITIAL_WINDOW_SIZE: _WINDOW, SettingCodes.MAX_FRAME_SIZE: MAX_FRAME}
        # Send the stream limit in the first SETTINGS: if it comes later, grpcio fails its queued calls.
        self._http.local_settings = Settings(False, {**sizes, SettingCodes.MAX_CONCURRENT_STREAMS: MAX_CALLS})
        self._http.initiate_connection()
        # `_handle` enforces it: h2 would end the connection of a client that has yet to read it.
        self._http.local_settings = Settings(False, sizes)
        self._http.increment_flow_control_window(_WINDOW)
        try:
            async with asyncio.timeout(STALL_SECONDS):
                self._http.receive_data(await reader.readexactly(_PREFACE))
            await self._serve(reader, writer)
        except asyncio.IncompleteReadError:
            pass  # a probe
        except ProtocolError as error:
            raise ConnectionError(f"this is not gRPC: {error}") from None

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        inbox, block = self._inbox, 0
        while True:
            await self._flush(writer)
            begun = inbox.partial or any(stream.received for stream in self._streams.values())
            async with asyncio.timeout(STALL_SECONDS if begun or self._unsent else None):
                more = await reader.read(1 << 16)
            if not more:
                if begun:
                    self._refused(StatusError(INTERNAL, _CUT))
                return
            inbox.feed(more)
            pace = Pace()
            # One by one: h2 forgets a stream at its reset, and gives no events where a later frame is wrong.
            while frame := inbox.pop():
                block = len(frame) - FRAME_HEADER.size + (block if frame[3] == CONTINUATION else 0)
                if block > _MAX_HEADERS and frame[3] != DATA:
                    raise ProtocolError(f"headers or settings have more than {_MAX_HEADERS} bytes")
                for event in self._http.receive_data(frame):
                    if isinstance(event, events.ConnectionTerminated):
                        if any(stream.received for stream in self._streams.values()):
                            self._refused(StatusError(INTERNAL, _CUT))
                        return
                    with suppress(StreamClosedError):
                        await self._handle_with_keepalive(event, reader, writer)
                for number in list(self._unsent):
                    self._send(number)
                if pace.due():
                    await pace.yield_to_loop()

    async def _flush(self, writer: asyncio.StreamWriter) -> None:
        if (data := self._http.data_to_send()) and not writer.is_closing():
            writer.write(data)
            async with asyncio.timeout(STALL_SECONDS):
                await writer.drain()

    async def _handle_with_keepalive(
        self, event: events.Event, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Handle the event. A task that answers PINGs starts only if the handler turns out to be slow."""
        tasks: list[asyncio.Task[None]] = []
        loop = asyncio.get_running_loop()
        timer = loop.call_later(
            _SLOW_SECONDS, lambda: tasks.append(loop.create_task(self._answer_pings(reader, writer)))
        )
        try:
            await self._handle(event)
        finally:
            timer.cancel()
            if tasks:
                tasks[0].cancel()
                await asyncio.wait(tasks)

    async def _answer_pings(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Read ahead and answer PINGs. All other frames wait in the inbox."""
        inbox, pace = self._inbox, Pace()
        with suppress(OSError):  # ``_serve`` notices a broken connection after the handler
            while True:
                inbox.separate_pings()
                while inbox.pings:
                    self._http.receive_data(inbox.pings.popleft())
                    if pace.due():
                        await pace.yield_to_loop()
                await self._flush(writer)
                if inbox.full or not (more := await reader.read(1 << 16)):
                    return
                inbox.feed(more)

    async def _handle(self, event: events.Event) -> None:
        number = getattr(event, "stream_id", 0)
        stream = self._streams.get(number)
        try:
            if isinstance(event, events.DataReceived):
                self._http.acknowledge_received_data(event.flow_controlled_length, number)
                if stream is not None:
                    stream.received += event.data
                    while messages := _messages(stream.received):
                        await stream.call.take(messages)
            elif isinstance(event, events.RequestReceived):
                path = next((str(value) for name, value in event.headers if str(name) == ":path"), "")
                if path not in self._methods:
                    raise StatusError(UNIMPLEMENTED, "there is no such method")
                if len(self._streams) + len(self._unsent) >= MAX_CALLS:
                    raise StatusError(RESOURCE_EXHAUSTED, f"a connection carries {MAX_CALLS} calls at a time")
                self._streams[number] = _Stream(self._methods[path]())
            elif isinstance(event, events.StreamEnded) and stream is not None:
                del self._streams[number]
                if stream.received:
                    raise StatusError(INTERNAL, _CUT)
                answer = await stream.call.answer()
                self._http.send_headers(number, _HEADERS)
                self._unsent[number] = _PREFIX.pack(0, len(answer)) + answer
            elif isinstance(event, events.StreamReset):
                self._streams.pop(number, None)
                self._unsent.pop(number, None)
                if stream is not None and stream.received:
                    self._refused(StatusError(INTERNAL, _CUT))
        except StatusError as error:
            self._refused(error)
            self._streams.pop(number, None)
            status = ("grpc-status", str(error.code)), ("grpc-message", str(error))
            self._http.send_headers(number, (*_HEADERS, *status), end_stream=True)
            self._http.reset_stream(number)

    def _send(self, number: int) -> None:
        data = self._unsent.pop(number)
        while data and (size := min(self._http.local_flow_control_window(number), _SENT_FRAME)) > 0:
            self._http.send_data(number, data[:size])
            data = data[size:]
        if data:
            self._unsent[number] = data
        else:
            self._http.send_headers(number, [("grpc-status", "0")], end_stream=True)


def _messages(received: bytearray) -> list[bytes]:
    """Remove and return the complete messages. Raises StatusError if the first is unacceptable."""
    if len(received) < _PREFIX.size:
        return []
    compressed, length = _PREFIX.unpack_from(received)
    if compressed:
        raise StatusError(UNIMPLEMENTED, "a message is compressed: turn compression off")
    if length > MAX_MESSAGE:
        raise StatusError(RESOURCE_EXHAUSTED, f"a message has more than {MAX_MESSAGE} bytes")
    if _PREFIX.size + length > len(received):
        return []
    data, messages, at, end, unpack = bytes(received), [], 0, len(received), _PREFIX.unpack_from
    while (start := at + 5) <= end:
        compressed, length = unpack(data, at)
        if compressed or start + length > end:
            break
        at = start + length
        messages.append(data[start:at])
    del received[:at]
    return messages

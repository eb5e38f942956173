"""The server's end of a gRPC connection, for methods that answer with one message. HTTP/2 is h2's.

grpcio's server costs an agent 13 MB, and 100 µs for each message that it hands to Python; upstream's agents
send each flow record as a message. Here a call gets all messages that have arrived at once. Calls of one
connection take turns, and the peer is not read from while one works. Messages cannot be compressed.
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Protocol

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import ProtocolError, StreamClosedError
from h2.settings import SettingCodes, Settings

from apiserver.pace import Pace

MAX_MESSAGE = 4 << 20
MAX_CALLS = 8  # of one connection at a time
STALL_SECONDS = 30.0  # for the preface, for more of a frame or message, and for taking an answer
RESOURCE_EXHAUSTED, UNIMPLEMENTED, INTERNAL = 8, 12, 13

_PREFACE = 24  # bytes
_WINDOW = 1 << 18  # that a peer may send ahead
_MAX_FRAME = 1 << 16  # that is taken
_MAX_HEADERS = 1 << 14  # and other frames than DATA: h2 reads them in one step, at up to 2 µs a byte
_DATA, _CONTINUATION = 0, 9  # types of frames
_SENT_FRAME = 1 << 14  # what every peer takes
_FRAME = struct.Struct("!IBI")  # length << 8 | type, flags, stream
_PREFIX = struct.Struct("!BI")  # of a message: compressed, length
_CUT = "the call has ended in the middle of a message"
_HEADERS = ((":status", "200"), ("content-type", "application/grpc"))


class StatusError(Exception):
    """Ends a call. The text is plain ASCII."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


class Call(Protocol):
    async def take(self, messages: list[bytes]) -> None: ...

    async def answer(self) -> bytes:
        """The client has sent all."""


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


class GRPCConnection:
    def __init__(
        self,
        methods: Mapping[str, Callable[[], Call]],
        refused: Callable[[StatusError], None],
    ) -> None:
        """``methods``: by their paths, "/package.Service/Method". ``refused`` hears of calls that fail."""
        self._methods = methods
        self._refused = refused
        self._http = H2Connection(H2Configuration(client_side=False, header_encoding="latin-1"))
        self._http.max_inbound_frame_size = _MAX_FRAME
        self._streams: dict[int, _Stream] = {}
        self._unsent: dict[int, bytes] = {}  # of answers that wait for the peer's window

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Until the peer leaves. Raises OSError, also where that does not speak HTTP/2."""
        sizes = {SettingCodes.INITIAL_WINDOW_SIZE: _WINDOW, SettingCodes.MAX_FRAME_SIZE: _MAX_FRAME}
        # Among the first settings: where the limit comes later, grpcio fails the calls that wait for a turn.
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
        received, block = bytearray(), 0
        while True:
            if (data := self._http.data_to_send()) and not writer.is_closing():
                writer.write(data)
                async with asyncio.timeout(STALL_SECONDS):
                    await writer.drain()
            begun = received or any(stream.received for stream in self._streams.values())
            async with asyncio.timeout(STALL_SECONDS if begun or self._unsent else None):
                more = await reader.read(1 << 16)
            if not more:
                if begun:
                    self._refused(StatusError(INTERNAL, _CUT))
                return
            received += more
            pace = Pace()
            # One by one: h2 forgets a stream at its reset, and gives no events where a later frame is wrong.
            for frame in frames(received):
                block = len(frame) - _FRAME.size + (block if frame[3] == _CONTINUATION else 0)
                if block > _MAX_HEADERS and frame[3] != _DATA:
                    raise ProtocolError(f"headers or settings have more than {_MAX_HEADERS} bytes")
                for event in self._http.receive_data(frame):
                    if isinstance(event, events.ConnectionTerminated):
                        if any(stream.received for stream in self._streams.values()):
                            self._refused(StatusError(INTERNAL, _CUT))
                        return
                    with suppress(StreamClosedError):
                        await self._handle(event)
                for number in list(self._unsent):
                    self._send(number)
                if pace.due():
                    await pace.rest()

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


def frames(received: bytearray) -> Iterator[bytes]:
    """Takes the whole ones out. Neighbouring DATA frames of a stream that have no flags become one: h2 takes
    20 µs for a frame, however short. Raises ProtocolError."""
    data, at, end, unpack = bytes(received), 0, len(received), _FRAME.unpack_from
    while at + 9 <= end:
        head, flags, stream = unpack(data, at)
        if (length := head >> 8) > _MAX_FRAME:
            raise ProtocolError(f"a frame has more than {_MAX_FRAME} bytes")
        if at + 9 + length > end:
            break
        kind, parts = head & 0xFF, [data[at + 9 : at + 9 + length]]
        at += 9 + length
        while not (kind or flags) and (start := at + 9) <= end:
            head, flagged, number = unpack(data, at)
            more = head >> 8
            if head & 0xFF or flagged or number != stream or length + more > _MAX_FRAME or start + more > end:
                break
            at, length = start + more, length + more
            parts.append(data[start:at])
        yield _FRAME.pack(length << 8 | kind, flags, stream) + b"".join(parts)
    del received[:at]


def _messages(received: bytearray) -> list[bytes]:
    """Takes the whole ones out. Raises StatusError where the first cannot be accepted."""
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

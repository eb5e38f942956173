"""A TLS transport with low memory and CPU overhead, for thousands of connections.

The event loop's TLS keeps per-connection buffers that never shrink: a quarter of an idle watch's memory. Here
a listener's connections share the buffers, because each read or write is processed in one step. OpenSSL does
all the cryptography; this module never handles keys.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from typing import Any, cast

from apiserver.connections.openssl import read_by_message

_log = logging.getLogger(__name__)

RECORD = 16 * 1024  # bytes of text in a TLS record (RFC 8446, section 5.1)
_READ = 64 * 1024
_KEY_CHANGES = 64
"""The most key updates per connection that may arrive together with other data. One is needed only after
hundreds of gigabytes, and costs as much as a thousand records."""


class Buffers:
    """Buffers shared by the connections of one event loop; empty between operations.

    Bytes left by a failed connection are discarded; the next connection could not decrypt them and would
    fail.
    """

    __slots__ = ("incoming", "outgoing", "received")

    def __init__(self) -> None:
        self.incoming = ssl.MemoryBIO()
        self.outgoing = ssl.MemoryBIO()
        self.received = memoryview(bytearray(_READ))


class TlsConnection(asyncio.Transport, asyncio.BufferedProtocol):
    """The TLS layer between a socket transport and the application protocol.

    The application protocol is created after the handshake, which ``established`` waits for. As in uvloop,
    half-close is unsupported: EOF from the client closes the connection.
    """

    __slots__ = (
        "_application",
        "_buffers",
        "_closing",
        "_held",
        "_key_changes",
        "_make",
        "_outcome",
        "_raw",
        "_reading",
        "_shaking",
        "_socket",
        "_tls",
    )

    def __init__(
        self,
        context: ssl.SSLContext,
        buffers: Buffers,
        make: Callable[[], asyncio.Protocol],
        accepted: socket.socket,
    ) -> None:
        super().__init__()
        self._socket = accepted  # owned by the underlying transport
        self._make = make
        self._application: asyncio.Protocol
        self._buffers = buffers
        self._tls = context.wrap_bio(buffers.incoming, buffers.outgoing, server_side=True)
        self._raw: asyncio.Transport | None = None
        self._shaking = True
        self._outcome: asyncio.Future[None] | None = asyncio.get_running_loop().create_future()
        self._reading = True
        self._closing = False
        self._key_changes = 0
        self._held: list[bytes] = []  # decrypted while reading was paused

    async def established(self, seconds: float) -> None:
        """Returns after the handshake. Raises OSError (SSLError among them), TimeoutError. Called once."""
        outcome = self._outcome
        assert outcome is not None
        try:
            async with asyncio.timeout(seconds):
                await outcome
        finally:
            # Break the reference cycle through an exception's traceback; gc.freeze would make it permanent.
            self._outcome = outcome = None

    # --- called by the socket transport ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._raw = cast(asyncio.Transport, transport)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._buffers.received

    def buffer_updated(self, nbytes: int) -> None:
        incoming = self._buffers.incoming
        incoming.write(self._buffers.received[:nbytes])
        try:
            if not self._shaking or self._shake():
                self._decrypt()
        except ssl.SSLError as error:
            self._fail(error)
        finally:
            if incoming.pending:
                incoming.read()

    def _shake(self) -> bool:
        """Advance the handshake and return whether it is done."""
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        finally:
            self._flush()  # also sends any TLS alert
        self._shaking = False
        read_by_message(self._tls)
        self._application = self._make()
        self._application.connection_made(self)
        if self._outcome is not None and not self._outcome.done():
            self._outcome.set_result(None)
        return True

    def _decrypt(self) -> None:
        while not self._closing:
            try:
                data = self._tls.read(RECORD)
            except ssl.SSLWantReadError:
                if not self._buffers.incoming.pending:
                    break
                self._key_changes += 1
                if self._key_changes > _KEY_CHANGES:
                    raise ssl.SSLError("the client does nothing but change keys") from None
                continue
            if not data:
                self._end()
                return
            if self._reading and not self._held:
                self._application.data_received(data)
            else:
                self._held.append(data)
        if self._buffers.outgoing.pending:
            self._flush()  # the response to a key update

    def eof_received(self) -> None:
        self._end()

    def _end(self) -> None:
        if not self._shaking and not self._closing:
            self._application.eof_received()
        self.close()

    def _fail(self, error: ssl.SSLError) -> None:
        if self._shaking:
            self._give_up(error)
        else:
            _log.debug("TLS with %s failed: %s", self.get_extra_info("peername"), error)
        if self._buffers.outgoing.pending:
            self._flush()
        self._closing = True
        assert self._raw is not None
        self._raw.close()

    def connection_lost(self, exc: Exception | None) -> None:
        self._closing = True
        self._held.clear()
        if self._shaking:
            self._give_up(exc or ConnectionResetError("the client left during the handshake"))
        else:
            self._application.connection_lost(exc)

    def _give_up(self, reason: Exception) -> None:
        if self._outcome is not None and not self._outcome.done():
            self._outcome.set_exception(reason)
            self._outcome.exception()  # mark as retrieved: there may be no waiter

    def pause_writing(self) -> None:
        if not self._shaking:
            self._application.pause_writing()

    def resume_writing(self) -> None:
        if not self._shaking:
            self._application.resume_writing()

    # --- called by the application ---

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._closing:
            return
        if len(data) <= RECORD:
            if self._encrypt(data):
                assert self._raw is not None
                self._raw.write(self._buffers.outgoing.read())
            return
        text = memoryview(data).cast("B")
        for start in range(0, len(text), RECORD):
            if not self._encrypt(text[start : start + RECORD]):
                return
            self._flush()

    def _encrypt(self, text: bytes | bytearray | memoryview) -> bool:
        """Encrypt into the outgoing buffer; on failure, close the connection and return False.

        OpenSSL cannot write after a partial key update, which no legitimate client sends.
        """
        try:
            self._tls.write(text)
        except ssl.SSLError as error:
            self._fail(error)
            return False
        return True

    def offer(self, data: bytes) -> bool:
        """Write directly to the socket, bypassing the event loop, for broadcasts to many connections.

        Returns False and sends nothing if other data is queued.
        """
        raw = self._raw
        if self._closing or raw is None or raw.get_write_buffer_size():
            return False
        if len(data) > RECORD:
            self.write(data)
            return True
        if not self._encrypt(data):
            return False
        sealed = self._buffers.outgoing.read()
        try:
            sent = self._socket.send(sealed)
        except OSError:  # buffer full or connection lost; the transport handles both
            sent = 0
        if sent < len(sealed):
            raw.write(sealed[sent:])
        return True

    def _flush(self) -> None:
        sealed = self._buffers.outgoing.read()
        if sealed and self._raw is not None:
            self._raw.write(sealed)

    def writelines(self, list_of_data: Any) -> None:
        self.write(b"".join(list_of_data))

    def close(self) -> None:
        """Close the connection after flushing pending data."""
        if self._closing or self._raw is None:
            return
        self._closing = True
        if not self._shaking:
            try:
                self._tls.unwrap()
            except ssl.SSLError:
                pass  # do not wait for the peer's close_notify
            self._flush()
        self._raw.close()

    def abort(self) -> None:
        self._closing = True
        if self._raw is not None:
            self._raw.abort()

    def is_closing(self) -> bool:
        return self._closing or self._raw is None or self._raw.is_closing()

    def pause_reading(self) -> None:
        if self._reading and self._raw is not None:
            self._reading = False
            self._raw.pause_reading()

    def resume_reading(self) -> None:
        if self._reading or self._raw is None:
            return
        self._reading = True
        if self._held:  # later, because the caller can be inside its parser
            asyncio.get_running_loop().call_soon(self._deliver_held)
        elif not self._closing:
            self._raw.resume_reading()

    def _deliver_held(self) -> None:
        assert self._raw is not None
        try:
            while self._held and self.is_reading():
                self._application.data_received(self._held.pop(0))
        except Exception:
            self.abort()  # like the event loop's transports
            raise
        if self.is_reading():
            self._raw.resume_reading()

    def is_reading(self) -> bool:
        return self._reading and not self.is_closing()

    def get_write_buffer_size(self) -> int:
        return self._raw.get_write_buffer_size() if self._raw is not None else 0

    def get_write_buffer_limits(self) -> tuple[int, int]:
        assert self._raw is not None
        return self._raw.get_write_buffer_limits()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        assert self._raw is not None
        self._raw.set_write_buffer_limits(high, low)

    def can_write_eof(self) -> bool:
        return False

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._application

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._application = cast(asyncio.Protocol, protocol)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == "ssl_object":
            return self._tls
        if name == "sslcontext":
            return self._tls.context
        if name == "peercert":
            return self._tls.getpeercert()
        return self._raw.get_extra_info(name, default) if self._raw is not None else default


def direct_writer(transport: asyncio.WriteTransport) -> Callable[[bytes], bool]:
    """Return a function that writes at once, or returns False if the transport is closing or has a queue."""
    if isinstance(transport, TlsConnection):
        return transport.offer

    def offer(data: bytes) -> bool:
        if transport.is_closing() or transport.get_write_buffer_size():
            return False
        transport.write(data)
        return True

    return offer

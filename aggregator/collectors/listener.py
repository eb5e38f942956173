"""The sockets on which exporters arrive."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from aggregator.pipeline import MAX_EXPORTERS, Pipeline
from apis.flow.values import MalformedError
from runtime.errors import ConfigurationError

HANDSHAKE_SECONDS = 30.0

# Gets the exporter's address as well. May raise MalformedError and OSError.
Session = Callable[[asyncio.StreamReader, asyncio.StreamWriter, str], Awaitable[None]]


@asynccontextmanager
async def listening(
    pipeline: Pipeline, host: str, port: int, setting: str, tls: ssl.SSLContext | None, session: Session
) -> AsyncIterator[None]:
    """On TCP. Raises ConfigurationError, which names ``setting``, where the port cannot be had."""
    streams = _Streams(pipeline, tls, session)
    streams.open(bind(host, port, setting, socket.SOCK_STREAM))
    try:
        yield
    finally:
        await streams.close()


def bind(host: str, port: int, setting: str, kind: int) -> socket.socket:
    ipv6 = ":" in host if host else socket.has_dualstack_ipv6()
    sock = socket.socket(socket.AF_INET6 if ipv6 else socket.AF_INET, kind)
    if ipv6:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    if kind == socket.SOCK_DGRAM:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
    else:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)  # finds nodes that have vanished
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 60)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    try:
        sock.bind((host, port))
    except OSError as error:
        sock.close()
        raise ConfigurationError(
            f"Cannot listen on port {port}: {error.strerror}. Set listen.{setting}."
        ) from error
    return sock


class _Streams:
    def __init__(self, pipeline: Pipeline, tls: ssl.SSLContext | None, session: Session) -> None:
        self._pipeline = pipeline
        self._session = session
        self._tls = tls
        self._sessions: set[asyncio.Task[None]] = set()

    def open(self, sock: socket.socket) -> None:
        self._socket = sock
        sock.setblocking(False)
        sock.listen(1024)
        self._accepting = asyncio.create_task(self._accept())

    async def close(self) -> None:
        for task in (tasks := [self._accepting, *self._sessions]):
            task.cancel()
        await asyncio.wait(tasks)
        self._socket.close()

    async def _accept(self) -> None:
        """By hand, because asyncio's servers neither bound handshakes nor tell of those that fail."""
        while True:
            try:
                sock, peer = await asyncio.get_running_loop().sock_accept(self._socket)
            except OSError as error:
                self._pipeline.incidents.note("connection", "No exporter can connect: %s", error)
                await asyncio.sleep(0.1)
                continue
            if len(self._sessions) >= MAX_EXPORTERS:
                self._pipeline.incidents.note("connection", "%s is one exporter too many", peer[0])
                sock.close()
                continue
            task = asyncio.create_task(self._serve(sock, peer[0].removeprefix("::ffff:")))
            self._sessions.add(task)
            task.add_done_callback(self._sessions.discard)

    async def _serve(self, sock: socket.socket, exporter: str) -> None:
        reader, note = asyncio.StreamReader(), self._pipeline.incidents.note
        loop, protocol = asyncio.get_running_loop(), asyncio.StreamReaderProtocol(reader)
        try:
            transport, _ = await loop.connect_accepted_socket(
                lambda: protocol,
                sock,
                ssl=self._tls,
                ssl_handshake_timeout=HANDSHAKE_SECONDS if self._tls else None,
            )
            self._pipeline.exporters += 1
            writer = asyncio.StreamWriter(transport, protocol, reader, loop)
            try:
                await self._session(reader, writer, exporter)
            finally:
                self._pipeline.exporters -= 1
                transport.abort()
        except MalformedError as error:
            note("malformed", "The connection of %s is closed: %s", exporter, error)
        except OSError as error:
            note("connection", "The connection of %s has failed: %r", exporter, error)

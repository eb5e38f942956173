"""Listening sockets for exporters."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable

from aggregator.collectors.relay import Relay
from apis.flow.values import MalformedError
from runtime.errors import ConfigurationError

HANDSHAKE_SECONDS = 30.0
MAX_EXPORTERS = 5000  # on one port

# Gets the exporter's address as well. May raise MalformedError and OSError.
Session = Callable[[asyncio.StreamReader, asyncio.StreamWriter, str], Awaitable[None]]


def bind(host: str, port: int, setting: str, kind: int) -> socket.socket:
    """Bind a socket. Raises ConfigurationError, naming ``setting``, if the port is unavailable."""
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
        if kind == socket.SOCK_STREAM:
            sock.listen(1024)
    except OSError as error:
        sock.close()
        raise ConfigurationError(
            f"Cannot listen on port {port}: {error.strerror}. Set listen.{setting}."
        ) from error
    return sock


async def readable(sock: socket.socket) -> None:
    loop, ready = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(sock.fileno(), ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_reader(sock.fileno())


async def accept(
    relay: Relay, listening: socket.socket, tls: ssl.SSLContext | None, session: Session
) -> None:
    """Accept connections. asyncio's servers neither limit TLS handshakes nor report failed ones."""
    sessions: set[asyncio.Task[None]] = set()
    try:
        while True:
            try:
                sock, peer = await asyncio.get_running_loop().sock_accept(listening)
            except OSError as error:
                relay.note("connection", "No exporter can connect: %s", error)
                await asyncio.sleep(0.1)
                continue
            if len(sessions) >= MAX_EXPORTERS:
                relay.note("connection", "%s is one exporter too many", peer[0])
                sock.close()
                continue
            task = asyncio.create_task(_serve(relay, sock, tls, session, peer[0].removeprefix("::ffff:")))
            sessions.add(task)
            task.add_done_callback(sessions.discard)
    finally:
        for task in sessions:
            task.cancel()
        await asyncio.gather(*sessions, return_exceptions=True)


async def _serve(
    relay: Relay, sock: socket.socket, tls: ssl.SSLContext | None, session: Session, exporter: str
) -> None:
    reader = asyncio.StreamReader()
    loop, protocol = asyncio.get_running_loop(), asyncio.StreamReaderProtocol(reader)
    try:
        transport, _ = await loop.connect_accepted_socket(
            lambda: protocol, sock, ssl=tls, ssl_handshake_timeout=HANDSHAKE_SECONDS if tls else None
        )
        relay.count_exporters(1)
        try:
            await session(reader, asyncio.StreamWriter(transport, protocol, reader, loop), exporter)
        finally:
            relay.count_exporters(-1)
            transport.abort()
    except MalformedError as error:
        relay.note("malformed", "The connection of %s is closed: %s", exporter, error)
    except OSError as error:
        relay.note("connection", "The connection of %s has failed: %r", exporter, error)

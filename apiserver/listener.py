"""Listen for HTTP or HTTPS on addresses or inherited sockets, for an ApiServer or another handler.

The TLS handshake and each request's headers (at most 64 KiB) time out after 10 s, idle connections after 120
s. TCP drops a client that is unreachable or leaves data unread for a minute. Slow clients do not delay
others; apiserver.connections.limits decides which connections to evict.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import resource
import socket
import ssl
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from itertools import takewhile
from typing import cast

from aiohttp import web

from apiserver.connections.http import HttpConnection, HttpConnections
from apiserver.connections.limits import Connection, Connections, source
from apiserver.connections.tls import Buffers, TlsConnection
from apiserver.server import ApiServer
from runtime.errors import ConfigurationError

_log = logging.getLogger(__name__)

_ACCEPT_AT_ONCE = 512  # many: a health check cannot overtake others in the kernel's backlog
_START_AT_ONCE = 64  # a start takes three loop iterations
_EXPIRE_SECONDS = 0.1  # between checks for connections that have waited too long
_ACCEPT_AGAIN_SECONDS = 0.05
_SPARE_DESCRIPTORS = 256  # reserved for uses other than client connections
_BACKLOG = 4096

Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


@dataclass(frozen=True, slots=True)
class Limits:
    """Connection timeouts, and limits on size and number.

    All aggregated requests come from a kube-apiserver's address, with one connection per watch. An agent
    opens about four connections from its node's address.
    """

    handshake_seconds: float = 10.0
    head_seconds: float = 10.0
    idle_seconds: float = 120.0
    stuck_seconds: float = 60.0
    head_bytes: int = 64 * 1024
    bookmark_seconds: float = 60.0
    connections: int = 20_000
    connections_per_peer: int = 5_000
    handshakes: int = 2_048
    handshakes_per_peer: int = 256
    # The wait for a handshake to start, unless the address is urgent. Agents give up after 10 s, so with a
    # longer queue the server would spend all its time on handshakes whose clients have left.
    queue_seconds: float = 7.0


class HttpListener:
    """Serves a handler on any number of sockets, which share the limits."""

    def __init__(self, handle: Handler, limits: Limits | None = None) -> None:
        self._handle = handle
        self._limits = limits or Limits()
        self.connections = Connections(
            _allowed(self._limits.connections),
            self._limits.connections_per_peer,
            self._limits.handshakes,
            self._limits.handshakes_per_peer,
            starts=_START_AT_ONCE,
        )
        self._http: HttpConnections | None = None
        self._buffers = Buffers()
        self._sockets: list[socket.socket] = []
        self._paused: set[asyncio.TimerHandle] = set()
        self._opening: set[asyncio.Task[None]] = set()
        self._queued: dict[Connection, socket.socket] = {}  # waiting for their turn, oldest first
        self._expiry: asyncio.TimerHandle | None = None

    async def listen(
        self,
        host: str | None = None,
        port: int | None = None,
        *,
        sock: socket.socket | None = None,
        tls: ssl.SSLContext | None = None,
    ) -> tuple[str, int]:
        """Listen on ``host`` and ``port``, or on ``sock``, and return the address. Raises ConfigurationError.

        Port 0 picks a free port. No host means all IPv4 and IPv6 addresses.
        """
        if self._http is None:
            self._http = HttpConnections(
                self._handle,
                head_seconds=self._limits.head_seconds,
                head_bytes=self._limits.head_bytes,
                idle_seconds=self._limits.idle_seconds,
            )
        opened = [sock] if sock is not None else await self._bind(host, port or 0)
        loop = asyncio.get_running_loop()
        for one in opened:
            one.setblocking(False)
            one.listen(_BACKLOG)
            self._sockets.append(one)
            loop.add_reader(one.fileno(), self._accept, one, tls)
        name = opened[0].getsockname()
        return (name[0], name[1]) if isinstance(name, tuple) else (str(name), 0)

    def end(self, port: int) -> None:
        """Stop listening on this port, on all addresses. Existing connections stay open."""
        loop = asyncio.get_running_loop()
        for listening in [sock for sock in self._sockets if sock.getsockname()[1] == port]:
            self._sockets.remove(listening)
            loop.remove_reader(listening.fileno())
            listening.close()

    async def _bind(self, host: str | None, port: int) -> list[socket.socket]:
        loop = asyncio.get_running_loop()
        opened: list[socket.socket] = []
        try:
            found = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
            for family, kind, protocol, _, address in dict.fromkeys(found):
                same_port = (address[0], opened[0].getsockname()[1], *address[2:]) if opened else address
                try:
                    one = socket.socket(family, kind, protocol)
                except OSError:
                    continue  # a family that this machine does not have
                opened.append(one)
                one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                if family == socket.AF_INET6:
                    one.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
                try:
                    one.bind(address if port else same_port)
                except OSError as error:
                    if host is None and family == socket.AF_INET6 and error.errno == errno.EADDRNOTAVAIL:
                        opened.remove(one)  # IPv6 is compiled in and switched off
                        one.close()
                        continue
                    raise
        except OSError as error:
            for one in opened:
                one.close()
            reason = os.strerror(error.errno) if error.errno and error.errno > 0 else str(error)
            raise ConfigurationError(
                f"port {port} of {host or 'all addresses'} cannot be listened on: {reason}. Does another "
                "copy run? End it, or configure another port"
            ) from error
        return opened

    # --- connections ---

    def _accept(self, listening: socket.socket, tls: ssl.SSLContext | None) -> None:
        loop = asyncio.get_running_loop()
        for _ in range(_ACCEPT_AT_ONCE):
            try:
                accepted, address = listening.accept()
            except (BlockingIOError, InterruptedError, ConnectionAbortedError):
                return
            except OSError as error:  # out of descriptors or memory; retry later
                _log.error("cannot accept a connection: %s", error)
                self._pause(listening, tls)
                return
            connection = self.connections.opened(source(address))
            if connection is None:
                accepted.close()
                continue
            self._queued[connection] = accepted
            if connection.turn.is_set():
                self._start(connection, tls)
            else:  # no task yet, to keep the cost of a long queue low
                connection.start = partial(self._start, connection, tls)
                self._expiry = self._expiry or loop.call_later(_EXPIRE_SECONDS, self._expire)

    def _dequeue(self, connection: Connection) -> socket.socket:
        connection.start = lambda: None  # breaks the reference cycle
        return self._queued.pop(connection)

    def _start(self, connection: Connection, tls: ssl.SSLContext | None) -> None:
        accepted = self._dequeue(connection)

        def finish(task: asyncio.Task[None]) -> None:
            self._opening.discard(task)
            if task.cancelled():  # before its first step, so its own clean-up did not run
                self.connections.closed(connection)
                accepted.close()

        task = asyncio.create_task(self._open_connection(accepted, tls, connection))
        connection.drop = _cancel(task)
        self._opening.add(task)
        task.add_done_callback(finish)

    def _reject(self, queued: list[Connection]) -> None:
        for connection in queued:
            self._dequeue(connection).close()
            self.connections.closed(connection)

    def _expire(self) -> None:
        """Close the connections that have waited too long for their turn."""
        cutoff = time.monotonic() - self._limits.queue_seconds
        late = takewhile(lambda connection: connection.since < cutoff, self._queued)
        self._reject([connection for connection in late if not self.connections.is_urgent(connection.peer)])
        loop = asyncio.get_running_loop()
        self._expiry = loop.call_later(_EXPIRE_SECONDS, self._expire) if self._queued else None

    def _pause(self, listening: socket.socket, tls: ssl.SSLContext | None) -> None:
        """Briefly stop accepting connections, which then wait in the kernel's backlog."""
        loop = asyncio.get_running_loop()
        loop.remove_reader(listening.fileno())

        def resume() -> None:
            self._paused.discard(timer)
            if listening.fileno() >= 0:
                loop.add_reader(listening.fileno(), self._accept, listening, tls)

        timer = loop.call_later(_ACCEPT_AGAIN_SECONDS, resume)
        self._paused.add(timer)

    async def _open_connection(
        self, accepted: socket.socket, tls: ssl.SSLContext | None, connection: Connection
    ) -> None:
        assert self._http is not None
        done = False
        try:
            accepted.setblocking(False)
            _tune(accepted, self._limits.stuck_seconds)
            loop = asyncio.get_running_loop()
            if tls is None:
                _, handler = await loop.connect_accepted_socket(self._http, accepted)
            else:
                secured = TlsConnection(tls, self._buffers, self._http, accepted)
                await loop.connect_accepted_socket(lambda: secured, accepted)
                self.connections.started(connection)
                try:
                    await secured.established(self._limits.handshake_seconds)
                except BaseException:
                    secured.abort()
                    raise
                handler = cast(HttpConnection, secured.get_protocol())
            self.connections.established(connection)
            connection.drop = lambda: None
            handler.on_lost(lambda: self.connections.closed(connection))
            done = True
        except (OSError, ssl.SSLError, asyncio.CancelledError):
            pass  # an invalid, timed-out or evicted handshake
        finally:
            if not done:
                self.connections.closed(connection)
                accepted.close()

    async def close(self, grace: float = 3.0) -> None:
        """Stops listening, and gives requests ``grace`` seconds to finish."""
        loop = asyncio.get_running_loop()
        for timer in self._paused:
            timer.cancel()
        for listening in self._sockets:
            loop.remove_reader(listening.fileno())
            listening.close()
        self._sockets.clear()
        self._reject(list(self._queued))
        for task in list(self._opening):
            task.cancel()
        self._end_streams()
        if self._http is not None:
            self._http.pre_shutdown()
            await self._http.shutdown(grace)

    def _end_streams(self) -> None:
        """End the long-running responses at shutdown."""


class Listener(HttpListener):
    """Serves an ApiServer, sends periodic watch bookmarks, and closes watches cleanly."""

    def __init__(self, server: ApiServer, limits: Limits | None = None) -> None:
        super().__init__(server.handle, limits)
        self._server = server
        self._bookmarks: asyncio.Task[None] | None = None

    async def listen(
        self,
        host: str | None = None,
        port: int | None = None,
        *,
        sock: socket.socket | None = None,
        tls: ssl.SSLContext | None = None,
    ) -> tuple[str, int]:
        if self._bookmarks is None:
            self._bookmarks = asyncio.create_task(self._send_bookmarks(), name="bookmarks")
        return await super().listen(host, port, sock=sock, tls=tls)

    async def _send_bookmarks(self) -> None:
        while True:
            await asyncio.sleep(self._limits.bookmark_seconds)
            self._server.stores.bookmark()

    def _end_streams(self) -> None:
        if self._bookmarks is not None:
            self._bookmarks.cancel()
        self._server.stores.close()


def _cancel(task: asyncio.Task[None]) -> Callable[[], None]:
    def cancel() -> None:
        task.cancel()

    return cancel


def _tune(accepted: socket.socket, stuck_seconds: float) -> None:
    """Make TCP drop a peer that is gone or does not read (TCP_USER_TIMEOUT covers both, tcp(7))."""
    if accepted.family == socket.AF_UNIX:
        return
    accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    accepted.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if sys.platform == "linux":
        accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 30)
        accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 10)
        accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3)
        accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(stuck_seconds * 1000))


def _allowed(wanted: int) -> int:
    """Cap the connection limit by the file descriptor limit, first raising the soft limit if needed."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = wanted + _SPARE_DESCRIPTORS
    if soft != resource.RLIM_INFINITY and soft < needed:
        raised = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
        if raised > soft:
            resource.setrlimit(resource.RLIMIT_NOFILE, (raised, hard))
            soft = raised
        if soft < needed:
            return max(soft - _SPARE_DESCRIPTORS, soft // 2)
    return wanted

"""aiohttp's HTTP/1.1 protocol, with time and size limits on request headers.

aiohttp limits each line and field but not their sum, and applies only the idle timeout to partial headers.
Exceeding the limits here closes the connection with 408 or 431, like Go's server.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import Callable
from typing import Any

from aiohttp import web
from aiohttp.web_protocol import RequestHandler

from apiserver.connections.errorlog import ClientErrorLogger

_log = logging.getLogger(__name__)
_HEAD_END = b"\r\n\r\n"
_HAS_MAX_HEADERS = "max_headers" in inspect.signature(RequestHandler).parameters
_MAX_HEADERS = 4096  # one header per user group; the total size is the real limit


class HttpConnection(RequestHandler):
    """A connection that limits each request's headers to ``head_seconds`` and ``head_bytes``."""

    __slots__ = (
        "_head_bytes",
        "_head_limit",
        "_head_seconds",
        "_head_timer",
        "_lost",
        "_on_lost",
        "_websocket",
    )

    def __init__(self, manager: web.Server, *, head_seconds: float, head_bytes: int, **options: Any) -> None:
        if _HAS_MAX_HEADERS:
            options["max_headers"] = _MAX_HEADERS
        super().__init__(manager, max_line_size=head_bytes, max_field_size=head_bytes, **options)
        self._head_seconds = head_seconds
        self._head_limit = head_bytes
        self._head_bytes = 0
        self._head_timer: asyncio.TimerHandle | None = None
        self._on_lost: Callable[[], None] | None = None
        self._lost = False
        self._websocket = False

    def set_parser(self, *arguments: Any, **options: Any) -> None:
        """Switch to the WebSocket protocol, which limits its messages itself."""
        self._websocket = True
        super().set_parser(*arguments, **options)

    def on_lost(self, then: Callable[[], None]) -> None:
        """Calls ``then`` once the connection is gone, at once if it already is."""
        if self._lost:
            then()
        else:
            self._on_lost = then

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._expect_head()

    def connection_lost(self, exc: BaseException | None) -> None:
        self._stop_timer()
        super().connection_lost(exc)
        self._lost = True
        if self._on_lost is not None:
            self._on_lost()

    def data_received(self, data: bytes) -> None:
        waiter, request = self._waiter, self._current_request
        idle = self._request_count == 0 or (waiter is not None and not waiter.done())
        if self._websocket or (not idle and (request is None or not request.content.is_eof())):
            super().data_received(data)  # a body
            return
        end = data.find(_HEAD_END)
        self._head_bytes += len(data) if end < 0 else end
        if self._head_bytes > self._head_limit:
            if idle:
                self._refuse(431, "Request Header Fields Too Large")
            elif self.transport is not None:
                self.transport.abort()  # pipelined requests are limited too
            return
        if idle and self._head_timer is None:
            self._expect_head()
        seen = self._request_count
        super().data_received(data)
        if self._request_count != seen:
            self._stop_timer()
            self._head_bytes = 0

    def _expect_head(self) -> None:
        self._head_timer = self._loop.call_later(self._head_seconds, self._too_late)

    def _stop_timer(self) -> None:
        if self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None

    def _too_late(self) -> None:
        self._head_timer = None
        if self._head_bytes:
            self._refuse(408, "Request Timeout")
        elif self.transport is not None:
            self.transport.abort()

    def _refuse(self, code: int, phrase: str) -> None:
        transport = self.transport
        self._stop_timer()
        if transport is not None and not transport.is_closing():
            text = f"{code} {phrase}"
            transport.write(
                f"HTTP/1.1 {text}\r\nContent-Type: text/plain; charset=utf-8\r\n"
                f"Content-Length: {len(text)}\r\nConnection: close\r\n\r\n{text}".encode()
            )
        self.force_close()


class HttpConnections(web.Server):
    """The factory of the connections of one server."""

    def __init__(self, handler: Any, *, head_seconds: float, head_bytes: int, idle_seconds: float) -> None:
        super().__init__(handler, handler_cancellation=True)  # a watch whose client has left ends at once
        self._options: dict[str, Any] = {
            "access_log": None,
            "logger": ClientErrorLogger(_log),
            "keepalive_timeout": idle_seconds,
            # Like kube-apiserver. Otherwise even unauthenticated bodies are inflated on arrival.
            "auto_decompress": False,
            "lingering_time": 1.0,
            "head_seconds": head_seconds,
            "head_bytes": head_bytes,
        }

    def __call__(self) -> HttpConnection:
        return HttpConnection(self, loop=self._loop, **self._options)

"""REST requests to a Kubernetes-style server: bytes in and out, errors as exceptions, watches as streams."""

from __future__ import annotations

import re
import socket
import sys
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode

import aiohttp
import msgspec

from client.endpoint import Endpoint, too_large
from client.errors import ApiError, ConnectionFailed, Silent
from runtime.loopclock import loop_time

JSON = "application/json"
PROTOBUF = "application/vnd.kubernetes.protobuf"
MERGE_PATCH = "application/merge-patch+json"
STRATEGIC_MERGE_PATCH = "application/strategic-merge-patch+json"
JSON_PATCH = "application/json-patch+json"

# Seconds that an unused connection stays open: more than the period of an agent's statistics reports at 5,000
# Nodes, and less than kube-apiserver's idle timeout of 90.
KEEP_ALIVE = 80.0
CONNECT_TIMEOUT = 10.0  # seconds
REQUEST_TIMEOUT = 30.0
READ_BUFFER = 1 << 18

Query = Mapping[str, str | int] | Mapping[str, str]


@dataclass(slots=True)
class Response:
    status: int
    content_type: str
    headers: Mapping[str, str]
    body: bytes

    def json(self) -> Any:
        return msgspec.json.decode(self.body)


@dataclass(slots=True)
class Stream:
    """A streamed response: ``async for chunk in stream``."""

    content_type: str
    chunks: AsyncIterator[bytes]

    def __aiter__(self) -> AsyncIterator[bytes]:
        return self.chunks


class RestClient:
    """Sends requests to one endpoint over pooled connections. Close it, or use it as a context manager.

    Paths start with ``/`` and are appended to the endpoint's URL. Status 400 and above raises ApiError; no
    response raises ConnectionFailed. Bodies are bytes, or anything that msgspec encodes as JSON.
    """

    def __init__(self, endpoint: Endpoint, user_agent: str = "antrea-py") -> None:
        self.endpoint = endpoint
        self.user_agent = user_agent
        # The number of Nodes with such a client. The more there are, the more slowly reflectors reconnect.
        self.cluster_size: Callable[[], int] = lambda: 0
        self.failed_at = float("-inf")  # the loop time of the last connection failure
        self._session: aiohttp.ClientSession | None = None

    async def __aenter__(self) -> RestClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def session(self) -> aiohttp.ClientSession:
        if self._session is None or self._session.closed:
            if self.endpoint.session is not None:
                self._session = self.endpoint.session()
                self._session.headers.setdefault("User-Agent", self.user_agent)
                return self._session
            connector = aiohttp.TCPConnector(
                ssl=self.endpoint.tls if self.endpoint.tls is not None else False,
                limit=0,  # a watch holds a connection for hours: a limit would starve the rest
                keepalive_timeout=KEEP_ALIVE,
                ttl_dns_cache=10,
                socket_factory=_socket,
            )
            self._session = aiohttp.ClientSession(
                connector=connector,
                auto_decompress=True,
                read_bufsize=READ_BUFFER,
                timeout=aiohttp.ClientTimeout(total=REQUEST_TIMEOUT, sock_connect=CONNECT_TIMEOUT),
                headers={"User-Agent": self.user_agent},
                **self._session_options(),
            )
        return self._session

    def _session_options(self) -> dict[str, Any]:
        """Return a subclass's additional arguments for ``aiohttp.ClientSession``."""
        return {}

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
            self._session = None

    async def request(
        self,
        method: str,
        path: str,
        *,
        query: Query | None = None,
        body: object = None,
        content_type: str = JSON,
        accept: str = JSON,
        timeout: float | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        """Send a request and read the whole response. ``timeout`` is the total in seconds; 0 disables it."""
        data = None
        if body is not None:
            data = body if isinstance(body, bytes) else msgspec.json.encode(body)
        try:
            async with self._open(
                method, path, query, data, content_type, accept, timeout, headers
            ) as response:
                payload = await _read(response, self.endpoint.max_response)
                if response.status >= 400:
                    raise ApiError.from_body(
                        response.status, response.reason or "", payload, str(response.url)
                    )
                return Response(response.status, response.content_type, response.headers, payload)
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            raise self._failure(path, error) from error

    @asynccontextmanager
    async def stream(
        self,
        path: str,
        *,
        query: Query | None = None,
        accept: str = JSON,
        method: str = "GET",
        idle_timeout: float | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> AsyncIterator[Stream]:
        """Open a streamed response: ``async with … as stream``.

        Raises Silent after ``idle_timeout`` seconds without data. Otherwise only TCP keepalive detects a dead
        peer, in about 12 s.
        """
        timeout = aiohttp.ClientTimeout(sock_connect=CONNECT_TIMEOUT, sock_read=idle_timeout)
        try:
            async with self._open(method, path, query, None, JSON, accept, timeout, headers) as response:
                if response.status >= 400:
                    payload = await response.content.read(1 << 16)
                    raise ApiError.from_body(
                        response.status, response.reason or "", payload, str(response.url)
                    )
                yield Stream(response.content_type, response.content.iter_any())
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            # The response keeps the error, whose traceback keeps the response. A long-lived response is
            # frozen (see ``runtime.garbage``), so that cycle would leak.
            error.with_traceback(None)
            if isinstance(error, aiohttp.SocketTimeoutError):
                raise Silent(f"{self.endpoint.url}{path}: nothing came for {idle_timeout:g} s") from error
            raise self._failure(path, error) from error

    @asynccontextmanager
    async def websocket(
        self, path: str, query: Mapping[str, str], max_message: int
    ) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
        """Open a WebSocket that accepts messages of up to ``max_message`` bytes."""
        try:
            async with self.session().ws_connect(
                self.endpoint.url + path,
                params=query,
                headers=await self.endpoint.headers(),
                timeout=aiohttp.ClientWSTimeout(ws_close=0.2),
                max_msg_size=max_message,
                server_hostname=self.endpoint.server_name or None,
                ssl=self.endpoint.tls or True,
                proxy=self.endpoint.proxy or None,
            ) as opened:
                yield opened
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            raise self._failure(path, error) from error

    @asynccontextmanager
    async def _open(
        self,
        method: str,
        path: str,
        query: Query | None,
        data: bytes | None,
        content_type: str,
        accept: str,
        timeout: float | aiohttp.ClientTimeout | None,
        headers: Mapping[str, str] | None,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        all_headers = {"Accept": accept, **await self.endpoint.headers(), **(headers or {})}
        if data is not None:
            all_headers["Content-Type"] = content_type
        if timeout is None:
            timeout = REQUEST_TIMEOUT
        if not isinstance(timeout, aiohttp.ClientTimeout):
            timeout = aiohttp.ClientTimeout(total=timeout or None, sock_connect=CONNECT_TIMEOUT)
        url = self.endpoint.url + path
        if query:
            url += ("&" if "?" in path else "?") + urlencode({key: _text(query[key]) for key in query})
        fields = [*all_headers.items(), *self.endpoint.acting_as]
        async with await self._send(method, url, fields, data, timeout) as response:
            self.endpoint.note_response(response.status, all_headers)
            yield response

    async def _send(
        self,
        method: str,
        url: str,
        headers: Sequence[tuple[str, str]],
        data: bytes | None,
        timeout: aiohttp.ClientTimeout,
    ) -> aiohttp.ClientResponse:
        """Send a request, and return the response without reading its body."""
        return await self.session().request(
            method,
            url,
            data=data,
            headers=headers,
            timeout=timeout,
            allow_redirects=False,
            server_hostname=self.endpoint.server_name or None,
            ssl=self.endpoint.tls or True,  # an exec plugin replaces it with each new client certificate
            proxy=self.endpoint.proxy or None,
        )

    def _failure(self, path: str, error: BaseException) -> ConnectionFailed:
        self.failed_at = loop_time()
        reason = str(error) or type(error).__name__
        if isinstance(error, TimeoutError):
            reason = "no answer in time"
        elif isinstance(error, aiohttp.ClientConnectorError):  # its text has the TLS context's address
            reason = re.sub(r" ssl:(<.*?>|\w+)", "", reason, count=1)
        return ConnectionFailed(f"{self.endpoint.url}{path.partition('?')[0]}: {reason}")

    # Kubernetes API verbs; each returns the response body.

    async def get(self, path: str, query: Query | None = None, accept: str = JSON) -> bytes:
        return (await self.request("GET", path, query=query, accept=accept)).body

    async def create(self, path: str, body: object, query: Query | None = None) -> bytes:
        return (await self.request("POST", path, body=body, query=query)).body

    async def update(self, path: str, body: object, query: Query | None = None) -> bytes:
        return (await self.request("PUT", path, body=body, query=query)).body

    async def patch(self, path: str, body: object, content_type: str = MERGE_PATCH) -> bytes:
        return (await self.request("PATCH", path, body=body, content_type=content_type)).body

    async def delete(self, path: str, body: object = None) -> bytes:
        return (await self.request("DELETE", path, body=body)).body


async def _read(response: aiohttp.ClientResponse, limit: int | None) -> bytes:
    if limit is None:
        return await response.read()
    body = bytearray()
    async for piece in response.content.iter_any():
        body += piece
        if len(body) > limit:
            raise aiohttp.ClientPayloadError(too_large(limit))
    return bytes(body)


def _text(value: str | int | bool) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def _socket(address: aiohttp.AddrInfoType) -> socket.socket:
    """Create a socket whose TCP keepalive detects a dead peer within 12 s.

    If a connection outlived a longer outage, its peer's next retransmission could be as long again away.
    """
    family, kind, protocol, _, _ = address
    made = socket.socket(family, kind, protocol)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    if sys.platform == "linux":
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 8)
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 4)
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 12_000)
    return made

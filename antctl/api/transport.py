"""One HTTP request over the standard library."""

from __future__ import annotations

import errno
import http.client
import json
import os
import ssl
import sys
import time
from collections.abc import Awaitable, Coroutine, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, BinaryIO
from urllib.parse import SplitResult, urlencode, urlsplit

from antctl.errors import CommandError

if TYPE_CHECKING:
    from client.endpoint import Endpoint

USER_AGENT = "antctl"
MAX_FILE = 4 << 30  # bytes of a download, which comes from a Node even if kube-apiserver relays it
_PIECE = 1 << 18


@dataclass(slots=True)
class Answer:
    status: int
    body: bytes
    content_type: str = ""

    @property
    def text(self) -> str:
        return self.body.decode("utf-8", "replace")


class TransportError(CommandError):
    """No answer came from the server."""


class _Connection(http.client.HTTPSConnection):
    """An HTTPS connection that verifies a given server name, since the controller's certificate names its
    Service.
    """

    def __init__(
        self, host: str, port: int, tls: ssl.SSLContext, server_name: str, timeout: float | None
    ) -> None:
        super().__init__(host, port, timeout=timeout, context=tls)
        self._tls = tls
        self._server_name = server_name

    def connect(self) -> None:
        http.client.HTTPConnection.connect(self)
        self.sock = self._tls.wrap_socket(self.sock, server_hostname=self._server_name)


def exchange(
    endpoint: Endpoint,
    method: str,
    path: str,
    query: Mapping[str, str] | None,
    body: object,
    accept: str,
    timeout: float,
    verbose: bool = False,
    sink: BinaryIO | None = None,
    content_type: str = "application/json",
) -> Answer:
    """Send one HTTP request and return the response. A successful body goes to ``sink``, if given.

    Raises TransportError, or CommandError if writing to the sink fails.
    """
    parts = urlsplit(endpoint.url)
    target = parts.path.rstrip("/") + path + ("?" + urlencode(query) if query else "")
    url = f"{parts.scheme}://{parts.netloc}{target}"
    headers = [("Accept", accept), ("User-Agent", USER_AGENT), *finish(endpoint.headers()).items()]
    headers += endpoint.acting_as
    data = None
    if body is not None:
        data = json.dumps(body).encode()
        headers += [("Content-Type", content_type), ("Content-Length", str(len(data)))]
    connection = _connection(endpoint, parts, timeout or None)
    started = time.monotonic()
    try:
        _send(connection, method, target, headers, data)
        response = connection.getresponse()
        endpoint.note_response(response.status, dict(headers))
        if sink is not None and response.status < 400:
            payload = b""
            for piece in _pieces(response, MAX_FILE):
                _write(sink, piece)
        elif endpoint.max_response is not None:
            payload = b"".join(_pieces(response, endpoint.max_response))
        else:
            payload = response.read()
    except (OSError, http.client.HTTPException) as error:
        raise TransportError(f'{method.title()} "{url}": {_explain(error, parts)}') from error
    finally:
        connection.close()
    if verbose:
        spent = (time.monotonic() - started) * 1000
        print(f"{method} {url} {response.status} in {spent:.0f} ms, {len(payload)} bytes", file=sys.stderr)
    return Answer(response.status, payload, response.headers.get("Content-Type", ""))


def _pieces(response: http.client.HTTPResponse, limit: int) -> Iterator[bytes]:
    """Yield a complete body of up to ``limit`` bytes. Raises HTTPException and OSError."""
    from client.endpoint import too_large

    size = 0
    while piece := response.read1(_PIECE):  # ``read`` has no bound for a chunk with a negative length
        size += len(piece)
        if size > limit:
            raise http.client.HTTPException(too_large(limit))
        yield piece
    if response.length:
        expected = size + response.length
        raise http.client.HTTPException(f"the response ended after {size} of {expected} bytes: try again")


def _send(
    connection: http.client.HTTPConnection,
    method: str,
    target: str,
    headers: Iterable[tuple[str, str]],
    data: bytes | None,
) -> None:
    """Like ``connection.request``, but allow repeated headers."""
    connection.putrequest(method, target)
    for name, value in headers:
        connection.putheader(name, value)
    connection.endheaders(data)


def _connection(endpoint: Endpoint, parts: SplitResult, limit: float | None) -> http.client.HTTPConnection:
    """Return a connection to the server, through the kubeconfig's proxy if set. Raises CommandError."""
    host, secure = parts.hostname or "", parts.scheme == "https"
    port = parts.port or (443 if secure else 80)
    first = (host, port)
    if endpoint.proxy:
        proxy = urlsplit(endpoint.proxy)
        if proxy.scheme != "http" or not proxy.hostname:
            raise CommandError(f"the proxy-url {endpoint.proxy} cannot be used: only http:// ones can")
        first = (proxy.hostname, proxy.port or 80)
    connection: http.client.HTTPConnection
    if secure:
        from client.endpoint import tls_context

        tls = endpoint.tls or tls_context()
        connection = _Connection(*first, tls, endpoint.server_name or host, limit)
    else:
        connection = http.client.HTTPConnection(*first, timeout=limit)
    if endpoint.proxy:
        connection.set_tunnel(host, port)
    return connection


def _write(sink: BinaryIO, piece: bytes) -> None:
    try:
        sink.write(piece)
    except OSError as error:
        raise CommandError(f"{sink.name} cannot be written: {error.strerror or error}") from error


def _explain(error: Exception, parts: SplitResult) -> str:
    place = f"{parts.hostname}:{parts.port or 443}"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"tls: failed to verify certificate: {error.verify_message}"
    if isinstance(error, TimeoutError):
        return "no answer in time (context deadline exceeded)"
    if isinstance(error, OSError) and error.errno in (errno.ECONNREFUSED, errno.EHOSTUNREACH):
        return f"dial tcp {place}: connect: {os.strerror(error.errno).lower()}"
    return str(error) or type(error).__name__


def finish(coroutine: Awaitable[Any]) -> Any:
    """Run a coroutine that never suspends, such as one for static credentials, without an event loop."""
    assert isinstance(coroutine, Coroutine)
    try:
        coroutine.send(None)
    except StopIteration as done:
        return done.value
    except OSError as error:
        raise CommandError(f"the credentials cannot be read: {error}") from error
    coroutine.close()
    raise CommandError("the credentials of this kubeconfig cannot be read")

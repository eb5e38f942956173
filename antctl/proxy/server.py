"""A reverse proxy that forwards local requests to the controller or an agent, and streams the responses."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import aiohttp
from aiohttp import web
from multidict import CIMultiDict
from yarl import URL

from antctl.errors import CommandError
from antctl.proxy.filters import Filter
from antctl.proxy.target import Target

CONNECT_SECONDS = 10.0
SHUTDOWN_SECONDS = 1.0
NOT_FOUND = "404 page not found\n"

# Hop-by-hop headers (RFC 9110, 7.6.1), and those that are set again for the next hop.
_HOP_BY_HOP = frozenset(
    {
        "connection", "keep-alive", "proxy-authenticate", "proxy-authorization", "proxy-connection", "te",
        "trailer", "transfer-encoding", "upgrade", "host", "expect",
    }
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Settings:
    """The proxy's listening address and URL prefixes.

    ``unix_socket`` replaces the address and port. The directory ``files`` is served at ``files_prefix``.
    Prefixes begin and end with a slash. ``keep_alive`` is in seconds; 0 means the system default.
    """

    address: str = "127.0.0.1"
    port: int = 8001
    unix_socket: str = ""
    api_prefix: str = "/"
    files: Path | None = None
    files_prefix: str = "/static/"
    keep_alive: float = 0.0


class Proxy:
    """Forwards requests to a target's API. Without a filter, it forwards all of them."""

    def __init__(self, target: Target, settings: Settings, filter: Filter | None) -> None:
        self._target = target
        self._settings = settings
        self._filter = filter
        self._session: aiohttp.ClientSession | None = None

    async def open(self) -> None:
        self._session = aiohttp.ClientSession(
            # No pool: a certificate is that of the endpoint of the moment, and watches hold connections.
            connector=aiohttp.TCPConnector(limit=0, force_close=True),
            auto_decompress=False,  # what comes compressed goes on compressed
            timeout=aiohttp.ClientTimeout(sock_connect=CONNECT_SECONDS, total=None),
            skip_auto_headers=("Accept", "Accept-Encoding", "User-Agent", "Content-Type"),
            cookie_jar=aiohttp.DummyCookieJar(),
        )

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        path, settings = request.path, self._settings
        if self._filter is not None and not self._filter.allows(request.method, path, request.host):
            return web.Response(status=403, text="Forbidden\n")
        if settings.files is not None and path.startswith(settings.files_prefix):
            return await asyncio.to_thread(_file, settings.files, path.removeprefix(settings.files_prefix))
        wanted = request.rel_url.raw_path_qs
        if not wanted.startswith(settings.api_prefix):
            return web.Response(status=404, text=NOT_FOUND)
        if "Upgrade" in request.headers:
            return web.Response(status=501, text="This proxy does not switch protocols.\n")
        rest = wanted[len(settings.api_prefix) - 1 :]
        try:
            return await self._pass_on(request, rest)
        except aiohttp.ClientConnectionError as error:
            # The target may have moved. Only requests without a body can be sent a second time.
            if not request.body_exists and await self._target.look_again():
                with suppress(aiohttp.ClientConnectionError):
                    return await self._pass_on(request, rest)
            return _bad_gateway(error)
        except (CommandError, aiohttp.ClientError, OSError) as error:
            return _bad_gateway(error)

    async def _pass_on(self, request: web.BaseRequest, rest: str) -> web.StreamResponse:
        assert self._session is not None
        kept = ((name, value) for name, value in request.headers.items() if name.lower() not in _HOP_BY_HOP)
        given = CIMultiDict(kept)
        headers = await self._target.headers(given)
        endpoint = self._target.endpoint
        async with self._session.request(
            request.method,
            URL(endpoint.url + rest, encoded=True),
            headers=headers,
            data=request.content if request.body_exists else None,
            allow_redirects=False,
            ssl=endpoint.tls if endpoint.tls is not None else False,
            server_hostname=endpoint.server_name,
            proxy=endpoint.proxy,
        ) as answer:
            endpoint.note_response(answer.status, headers)
            response = web.StreamResponse(status=answer.status, reason=answer.reason)
            for name, value in answer.headers.items():
                if name.lower() not in _HOP_BY_HOP:
                    response.headers.add(name, value)
            await response.prepare(request)
            try:
                async for chunk in answer.content.iter_any():
                    await response.write(chunk)
            except aiohttp.ClientError:
                # The response has begun, so closing the connection is the only way to signal the failure.
                if request.transport is not None:
                    request.transport.abort()
                return response
            with suppress(ConnectionError):
                await response.write_eof()
            return response


def _bad_gateway(error: Exception) -> web.Response:
    return web.Response(status=502, text=f"{str(error) or type(error).__name__}\n")


def _file(root: Path, rest: str) -> web.StreamResponse:
    """Serve a static file under ``root``, or a directory's index.html. Symbolic links cannot escape
    ``root``.
    """
    try:
        place = (root / rest).resolve()
        place = (place / "index.html").resolve() if place.is_dir() else place
        found = place.is_relative_to(root) and place.is_file()
    except (OSError, ValueError):  # a name that is too long, or has a zero byte
        found = False
    return web.FileResponse(place) if found else web.Response(status=404, text=NOT_FOUND)


@asynccontextmanager
async def serving(proxy: Proxy, settings: Settings) -> AsyncIterator[str]:
    """Run the proxy server and yield its address. Raises CommandError if it cannot listen."""
    # Cancel a request when its client disconnects, or a watch would continue forever.
    server = web.Server(proxy.handle, handler_cancellation=True, access_log=None)
    runner = web.ServerRunner(server, shutdown_timeout=SHUTDOWN_SECONDS)
    await runner.setup()
    try:
        await proxy.open()
        listening, name = _bind(settings)
        await web.SockSite(runner, listening).start()
        yield name
    finally:
        await runner.cleanup()
        await proxy.close()
        if settings.unix_socket:
            with suppress(FileNotFoundError):
                os.unlink(settings.unix_socket)


def _bind(settings: Settings) -> tuple[socket.socket, str]:
    try:
        if settings.unix_socket:
            return _bind_unix(settings.unix_socket), settings.unix_socket
        family = socket.AF_INET6 if ":" in settings.address else socket.AF_INET
        listening = socket.create_server((settings.address, settings.port), family=family)
    except (OSError, OverflowError) as error:
        place = settings.unix_socket or f"{settings.address} port {settings.port}"
        raise CommandError(f"{place} cannot be listened on: {error}; name another with --port") from error
    if settings.keep_alive > 0:  # connections have it from the socket that accepts them
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if sys.platform == "darwin":
            idle_option = socket.TCP_KEEPALIVE
        else:
            idle_option = socket.TCP_KEEPIDLE
        listening.setsockopt(socket.IPPROTO_TCP, idle_option, max(1, int(settings.keep_alive)))
    address, port = listening.getsockname()[:2]
    return listening, f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def _bind_unix(path: str) -> socket.socket:
    """Bind a Unix socket that only its owner can use, replacing a stale one."""
    if Path(path).is_socket():
        with socket.socket(socket.AF_UNIX) as probe:
            if probe.connect_ex(path) == 0:
                raise OSError("another process listens there")
        Path(path).unlink()
    listening = socket.socket(socket.AF_UNIX)
    before = os.umask(0o077)
    try:
        listening.bind(path)
    except OSError:
        listening.close()
        raise
    finally:
        os.umask(before)
    return listening


async def run(proxy: Proxy, settings: Settings, started: Callable[[str], None]) -> None:
    """Serve until SIGINT or SIGTERM. ``started`` is called with the address."""
    over = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, over.set)
    async with serving(proxy, settings) as address:
        started(address)
        await over.wait()

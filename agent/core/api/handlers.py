"""Handlers of the local API. As in Antrea v2.7, JSON is sent as text/plain and errors as one line."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import msgspec
from aiohttp import web

from apiserver.errors import method_not_allowed
from apiserver.request import Context
from apiserver.server import ApiServer

# Upstream's 503 responses for the paths of disabled features.
NOT_ENABLED = {
    "/memberlist": "memberlist is not enabled",
    "/serviceexternalip": "ServiceExternalIP is not enabled",
    "/podmulticaststats": "Multicast is not enabled",
    "/bgppolicy": "bgp is not enabled",
    "/bgppeers": "bgp is not enabled",
    "/bgproutes": "bgp is not enabled",
}


class HandlerError(Exception):
    """An error response: an HTTP status and a line of text."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


Query = Mapping[str, str]
Handler = Callable[[Query], Awaitable[Any]]


def register(server: ApiServer, path: str, answer: Handler) -> None:
    """Serve the handler's result as JSON at ``path``. HandlerError becomes a plain text response."""

    async def serve(ctx: Context) -> web.StreamResponse:
        if ctx.http.method not in ("GET", "HEAD"):
            raise method_not_allowed()
        try:
            body = msgspec.json.encode(await answer(ctx.query)).decode()
        except HandlerError as refused:
            return web.Response(status=refused.status, text=f"{refused}\n")
        return web.Response(text=f"{body}\n")

    server.path(path, serve)


def not_enabled(reason: str) -> Handler:
    async def answer(query: Query) -> Any:
        raise HandlerError(503, reason)

    return answer

"""HTTP handlers for the process's log level, metrics and task stacks."""

from __future__ import annotations

from aiohttp import web

from apiserver.diagnostics.archive import task_stacks
from apiserver.errors import method_not_allowed
from apiserver.request import Context
from apiserver.server import ApiServer
from runtime import log, metrics

logger = log.get(__name__)


def register_diagnostics(server: ApiServer, *, with_metrics: bool) -> None:
    server.path("/loglevel", _log_level)
    server.path("/debug/pprof", _profile, prefix=True)
    if with_metrics:
        server.path("/metrics", _metrics)


async def _metrics(ctx: Context) -> web.StreamResponse:
    if ctx.http.method not in ("GET", "HEAD"):
        raise method_not_allowed()
    content_type, body = metrics.exposition(ctx.http.headers.get("Accept", ""))
    return web.Response(body=body, headers={"Content-Type": content_type})


async def _profile(ctx: Context) -> web.StreamResponse:
    """Serve the stacks of the asyncio tasks where upstream serves those of its goroutines."""
    if ctx.http.method not in ("GET", "HEAD"):
        raise method_not_allowed()
    name = ctx.http.path.removeprefix("/debug/pprof").strip("/")
    if name == "goroutine":
        return web.Response(text=await task_stacks())
    index = (
        "goroutine: the stack of each asyncio task, as text\nGo's other profiles do not exist in Python.\n"
    )
    return web.Response(status=404 if name else 200, text=index)


async def _log_level(ctx: Context) -> web.StreamResponse:
    level = ctx.query.get("level")
    if level is None:
        return web.Response(text=f"{log.verbosity()}\n")
    if not level.isdecimal():
        return web.Response(status=400, text="log level must be a positive integer\n")
    log.set_verbosity(int(level))
    logger.info("The log level is now %s", level)
    return web.Response()

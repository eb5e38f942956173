"""Explain to clients that the lab does not support workloads such as Deployments and Jobs."""

from __future__ import annotations

from aiohttp import web

from apiserver.errors import StatusError
from apiserver.request import Context
from apiserver.server import Fallback

GROUPS = ("apps", "batch")
INSTEAD = "a lab has no controllers that would make Pods of them: create Pods, as with `kubectl run`"


async def explain(ctx: Context) -> web.StreamResponse | None:
    """Raise an explanatory 404 if the request creates a workload."""
    if ctx.info.verb == "create" and ctx.info.group in GROUPS:
        message = f"{ctx.info.resource}.{ctx.info.group} are not served: {INSTEAD}"
        raise StatusError(404, "NotFound", message, {"group": ctx.info.group, "kind": ctx.info.resource})
    return None


def after(fallback: Fallback) -> Fallback:
    """Wrap a fallback handler so that creating a workload returns an explanatory 404."""

    async def serve(ctx: Context) -> web.StreamResponse | None:
        answer = await fallback(ctx)
        return await explain(ctx) if answer is None else answer

    return serve

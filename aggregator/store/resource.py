"""Describe flows.flow.antrea.io, and answer the requests that no stored flow can match. Needs no DuckDB.

Tools that list every resource of a cluster stop at the first error. They get an empty list and a warning.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

import msgspec
from aiohttp import web

from apis.flow import words
from apis.flow.outcome import UNKNOWN
from apis.flow.query import GROUP, QUERY_VERSION, VERSION, FlowQuery
from apis.flow.record import Flow
from apiserver import errors
from apiserver.endpoints import Endpoint
from apiserver.parsing.options import read_options
from apiserver.request import JSON, Context
from apiserver.resources import Column, Object, ResourceInfo
from apiserver.responses import render

NO_STORE = "flow-aggregator keeps no flows: that needs flowStore.enable and the mode Aggregate"
_POLL_SECONDS = 15.0  # between checks that a watch still has its client
# Each watch holds one of kube-apiserver's connections, and discovery fails when none is left.
MAX_EMPTY_WATCHES = 64  # one user gets half of them
_watchers: list[str] = []  # the user of each empty watch
_FILTERS = frozenset(FlowQuery.__struct_fields__) - {"limit"}


def _flow(document: Object) -> Flow:
    return msgspec.convert(document, Flow)


FLOWS = ResourceInfo(
    group=GROUP,
    version=VERSION,
    plural="flows",
    kind="Flow",
    namespaced=True,
    verbs=("list", "watch"),
    # Argo CD and other caches keep each object of every resource that offers both verbs.
    unlisted_verbs=("watch",),
    columns=(
        Column("Source", lambda document: words.source(_flow(document))),
        Column("Destination", lambda document: words.destination_with_domain(_flow(document))),
        Column("Port", lambda document: words.port(_flow(document))),
        Column("Verdict", lambda document: words.verdict(_flow(document))),
        Column("Outcome", lambda document: _flow(document).outcome or UNKNOWN),
    ),
)


def flow_list(ctx: Context, documents: list[Object], version: int, more: bool, problem: str) -> web.Response:
    """Render a list of flows. ``problem`` says why some may be missing, and is also sent as a warning."""
    if problem:
        ctx.warnings.append(problem)
    if ctx.form.transform:
        return render.plain_list(ctx, FLOWS, documents, str(version))
    whole = {
        "kind": FLOWS.list_kind,
        "apiVersion": FLOWS.api_version,
        "metadata": {"resourceVersion": str(version)},
        "more": more,
        "problem": problem,
        "queryVersion": QUERY_VERSION,
        "items": [msgspec.Raw(msgspec.json.encode(document)) for document in documents],
    }
    return render.respond(ctx, msgspec.json.encode(whole), JSON)


async def empty_watch(ctx: Context, warning: str) -> web.StreamResponse:
    """Keep a watch open without events, until its timeout or until the client leaves."""
    timeout = read_options(FLOWS, ctx.query, ctx.info.namespace, watch=True).timeout
    if len(_watchers) >= MAX_EMPTY_WATCHES or _watchers.count(ctx.user.name) >= MAX_EMPTY_WATCHES // 2:
        raise errors.too_many_requests()
    ctx.warnings.append(warning)
    response = web.StreamResponse(headers=render.respond(ctx, b"", JSON).headers)
    _watchers.append(ctx.user.name)
    try:
        with suppress(TimeoutError, ConnectionError):
            await response.prepare(ctx.http)
            async with asyncio.timeout(timeout):
                while ctx.http.transport is not None:
                    await asyncio.sleep(_POLL_SECONDS)
    finally:
        _watchers.remove(ctx.user.name)
    return response


class NoStore(Endpoint):
    """Serves the API while the store is off: an unavailable APIService blocks every Namespace deletion."""

    def __init__(self) -> None:
        super().__init__(FLOWS)

    def served_media(self) -> tuple[str, ...]:
        return (JSON,)

    async def list(self, ctx: Context) -> web.StreamResponse:
        _reject_queries(ctx)
        return flow_list(ctx, [], 0, False, NO_STORE)

    async def watch(self, ctx: Context) -> web.StreamResponse:
        _reject_queries(ctx)
        return await empty_watch(ctx, NO_STORE)


def _reject_queries(ctx: Context) -> None:
    """Fail a request of a client that would conclude from an empty list that there was no such traffic."""
    is_ours = ctx.http.headers.get("User-Agent", "").startswith(("antctl", "antrea"))
    if is_ours or not _FILTERS.isdisjoint(ctx.query):
        raise errors.bad_request(NO_STORE)

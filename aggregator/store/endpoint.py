"""Serve list and watch requests for flows.flow.antrea.io, with the fields of a FlowQuery as parameters.

A flow belongs to the Namespaces of both its source and its destination. The Namespace comes only from the
request path, because that is what was authorized. Watches also read from the store, so nothing is queued for
a slow client.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import msgspec
from aiohttp import web

from aggregator.redaction import may_see_peers
from aggregator.sinks.batching import Unavailable
from aggregator.store.database import Answer
from aggregator.store.resource import FLOWS as FLOWS
from aggregator.store.resource import empty_watch, flow_list
from aggregator.store.sink import FlowStore
from apis import labels
from apis.flow.query import FlowQuery
from apis.flow.record import Flow
from apiserver import errors
from apiserver.endpoints import Endpoint, aborter
from apiserver.parsing.options import read_options
from apiserver.request import JSON, Context, truthy
from apiserver.resources import Object
from apiserver.responses import render, table
from apiserver.watch.stream import STUCK_SECONDS

AT_ONCE = 32  # lists, and watches; one user gets half of them
BOOKMARK_SECONDS = 15.0
STEP = 1000  # records that a watch sends at a time
_END = 2**63 - 1
_NO_LABELS = "flows have no labels, so this selector matches none: `antctl flows -l` selects by Pod labels"
_TYPE = {"kind": FLOWS.kind, "apiVersion": FLOWS.api_version}


class FlowEndpoint(Endpoint):
    def __init__(self, store: FlowStore) -> None:
        super().__init__(FLOWS)
        self._store = store
        self._users: dict[str, Counter[str]] = {"list": Counter(), "watch": Counter()}

    def served_media(self) -> tuple[str, ...]:
        return (JSON,)

    async def list(self, ctx: Context) -> web.StreamResponse:
        query = _query(ctx)
        if _needs_labels(ctx):
            return flow_list(ctx, [], 0, False, _NO_LABELS)
        with self._place(ctx):
            answer = await self._ask(query, await _is_redacted(ctx))
            if not query.top:
                answer.rows.reverse()
            return await render.compressed(ctx, await asyncio.to_thread(self._listed, ctx, answer))

    def _listed(self, ctx: Context, answer: Answer) -> web.Response:
        documents = [_document(ctx, *row) for row in answer.rows]
        return flow_list(ctx, documents, answer.newest, answer.more, self._store.problem)

    async def watch(self, ctx: Context) -> web.StreamResponse:
        query = msgspec.structs.replace(_query(ctx), limit=STEP, since=0)
        if query.top:
            raise errors.bad_request("sums cannot be watched: leave top out")
        if _needs_labels(ctx):
            return await empty_watch(ctx, _NO_LABELS)
        options = read_options(FLOWS, ctx.query, ctx.info.namespace, watch=True)
        # The number of an empty store is 0, and what follows it is everything.
        after = min(options.version or 0, _END) if ctx.query.get("resourceVersion") else _END
        with self._place(ctx):
            redacted = await _is_redacted(ctx)
            answer = await self._ask(query, redacted, after)
            response = web.StreamResponse(headers={**render.HEADERS, "Content-Type": JSON})
            try:
                await response.prepare(ctx.http)
                async with asyncio.timeout(options.timeout):
                    await self._stream(ctx, response, query, answer, redacted)
            except (TimeoutError, ConnectionError, Unavailable):
                aborter(ctx.http)()
            return response

    async def _stream(
        self, ctx: Context, response: web.StreamResponse, query: FlowQuery, answer: Answer, redacted: bool
    ) -> None:
        while ctx.http.transport is not None:
            after = answer.rows[-1][0] if answer.more else answer.newest
            events = await asyncio.to_thread(self._events, ctx, answer, after)
            async with asyncio.timeout(STUCK_SECONDS):
                await response.write(events)
            with suppress(TimeoutError):
                async with asyncio.timeout(BOOKMARK_SECONDS):
                    await self._store.wait(after)
            answer = await self._store.ask(query, after, redacted)

    def _events(self, ctx: Context, answer: Answer, after: int) -> bytes:
        documents = [_document(ctx, *row) for row in answer.rows]
        if ctx.form.transform == "Table":
            documents = [table.table(FLOWS, [each], "Metadata", {}) for each in documents]
        elif ctx.form.transform:
            documents = [table.partial(each) for each in documents]
        events = [{"type": "ADDED", "object": document} for document in documents]
        if truthy(ctx.query, "allowWatchBookmarks") and not ctx.form.transform:
            mark = {**_TYPE, "metadata": {"resourceVersion": str(after)}, "problem": self._store.problem}
            events.append({"type": "BOOKMARK", "object": mark})
        return msgspec.json.Encoder().encode_lines(events)

    async def _ask(self, query: FlowQuery, redacted: bool, after: int | None = None) -> Answer:
        try:
            return await self._store.ask(query, after, redacted)
        except ValueError as error:
            raise errors.bad_request(str(error)) from error
        except Unavailable as error:
            raise errors.unavailable(str(error)) from error

    @contextmanager
    def _place(self, ctx: Context) -> Iterator[None]:
        users, one = self._users[ctx.info.verb], Counter([ctx.user.name])
        if users.total() >= AT_ONCE or users[ctx.user.name] >= AT_ONCE // 2:
            raise errors.too_many_requests()
        users += one
        try:
            yield
        finally:
            users -= one


async def _is_redacted(ctx: Context) -> bool:
    namespace = ctx.info.namespace
    return bool(namespace) and not await may_see_peers(
        ctx.server.authorizer, ctx.user, namespace, ctx.info.verb
    )


def _needs_labels(ctx: Context) -> bool:
    """Return whether the request has a label selector that excludes objects without labels."""
    try:
        return not labels.parse(ctx.query.get("labelSelector", "")).matches({})
    except ValueError as error:
        raise errors.bad_request(f"the label selector is invalid: {error}") from error


def _query(ctx: Context) -> FlowQuery:
    if ctx.info.name or ctx.query.get("fieldSelector"):
        raise errors.bad_request("flows are not selected by name or fields: use `antctl flows`")
    try:
        return msgspec.convert({**ctx.query, "namespace": ctx.info.namespace}, FlowQuery, strict=False)
    except (msgspec.ValidationError, UnicodeError) as error:
        raise errors.bad_request(f"the parameters are no question about flows: {error}") from error


def _document(ctx: Context, sequence: int, flow: Flow) -> Object:
    namespace = ctx.info.namespace or flow.source_pod_namespace or flow.destination_pod_namespace
    metadata = {"name": str(sequence), "namespace": namespace, "resourceVersion": str(sequence)}
    return {**_TYPE, "metadata": metadata, **msgspec.to_builtins(flow)}

"""Endpoints, which handle the requests for one resource.

- ``StoreEndpoint`` serves the objects published to a store (get, list, watch).
- ``FunctionEndpoint`` computes each response (create-only kinds, live information).
- ``DocumentEndpoint`` (apiserver.documents.endpoint) lets clients write JSON objects of a Kind.

Any endpoint can have subresources: functions of (context, namespace, name, body).
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web

from apis.record import Media
from apiserver import errors
from apiserver.parsing.body import read_object
from apiserver.parsing.deleteoptions import read_delete_options
from apiserver.parsing.negotiation import negotiate
from apiserver.parsing.options import ListOptions, Position, check_write_options, read_options
from apiserver.request import JSON, PROTOBUF, YAML, Context
from apiserver.resources import Object, ResourceInfo
from apiserver.responses import render, sliced
from apiserver.responses.datalist import DataList
from apiserver.storage.objects import Stored
from apiserver.storage.selection import Selection
from apiserver.stores import Key, Stores
from apiserver.watch.events import encoder_for
from apiserver.watch.stream import WatchStream
from apiserver.watch.watcher import Watcher
from runtime.pace import paced

Items = list[tuple[Key, Stored]]
Answer = Object | web.StreamResponse
SubresourceHandler = Callable[[Context, str, str, Object | None], Awaitable[Answer]]
"""Handles a subresource request, given (context, namespace, name, decoded body or None)."""


_KEPT_LISTS = 4
_KUBECTL_CHUNK = 500  # the default of --chunk-size


class Endpoint:
    """The base class of endpoints. Dispatches verbs to methods, and subresources to their handlers."""

    def __init__(self, info: ResourceInfo) -> None:
        self.info = info
        self.subresources: dict[str, SubresourceHandler] = {}

    def served_media(self) -> tuple[str, ...]:
        if Media.PROTOBUF in self.info.media or self.info.codec is not None:
            return (JSON, YAML, PROTOBUF)
        return (JSON, YAML)

    async def serve(self, ctx: Context) -> web.StreamResponse:
        """Serves a request for the resource itself (no subresource)."""
        request = ctx.info
        verb = request.verb
        if verb == "get" and not request.name:
            verb = "list"
        watch = verb == "watch"
        if watch and ctx.http.method != "GET":
            raise errors.method_not_allowed()
        pretty = bool(ctx.form.pretty)
        ctx.form = negotiate(
            ctx.http.headers.get("Accept", ""),
            served=self.served_media(),
            watch=watch,
            table=self.info.has_table,
            pretty=pretty,
        )
        if verb not in self.info.verbs:
            if watch and "list" in self.info.verbs:
                kind = self.info.qualified
                details = {"group": self.info.group, "kind": self.info.plural} if self.info.group else {}
                raise errors.StatusError(
                    405,
                    "MethodNotAllowed",
                    f'watch is not supported on resources of kind "{kind}"',
                    details,
                )
            raise errors.method_not_allowed()
        method: Callable[[Context], Awaitable[web.StreamResponse]] | None = getattr(self, verb, None)
        if method is None:
            raise errors.method_not_allowed()
        return await method(ctx)

    async def serve_subresource(self, ctx: Context) -> web.StreamResponse:
        """Serves a request for a registered subresource with a handler."""
        sub = self.info.subresource(ctx.info.subresource)
        handler = self.subresources.get(ctx.info.subresource)
        if sub is None or handler is None:
            raise errors.no_such_resource()
        if ctx.info.verb not in sub.verbs:
            raise errors.method_not_allowed()
        body: Object | None = None
        if ctx.http.method in ("POST", "PUT"):
            check_write_options(ctx.info.verb, ctx.query)
            body = await read_object(
                ctx, self.info, sub.kind, sub.group or self.info.group, sub.version or self.info.version
            )
        ctx.form = negotiate(
            ctx.http.headers.get("Accept", ""),
            served=self.served_media(),
            table=False,
            pretty=ctx.form.pretty,
        )
        answer = await handler(ctx, ctx.info.namespace, ctx.info.name, body)
        return _finish(ctx, self.info, answer, 201 if ctx.http.method == "POST" else 200)


def _finish(ctx: Context, info: ResourceInfo, answer: Answer, code: int) -> web.StreamResponse:
    if isinstance(answer, web.StreamResponse):
        return answer
    if answer.get("kind") == "Status" and answer.get("apiVersion") == "v1":
        return render.status(ctx.form, answer, answer.get("code") or code, ctx)
    return render.plain_object(ctx, info, answer, code)


class StoreEndpoint(Endpoint):
    """Serves get, list and watch from a store."""

    def __init__(self, info: ResourceInfo, stores: Stores, watch_limit: int = 65536) -> None:
        super().__init__(info)
        self.stores = stores
        self.on_watch: Callable[[Context, str], None] | None = None  # gets each permitted watch and its node
        self._watch_limit = watch_limit
        self._lists: dict[tuple[int, Selection], Items] = {}
        self._answers = sliced.StoreRenderer(info, stores.makers, stores.frames)
        stores.add(info.store)

    def _key(self, ctx: Context) -> Key:
        return (ctx.info.namespace if self.info.namespaced else "", ctx.info.name)

    def find(self, ctx: Context) -> Stored:
        stored = self.stores.get(self.info.store, self._key(ctx))
        if stored is None:
            raise errors.not_found(self.info, ctx.info.name)
        return stored

    async def _check_node(self, ctx: Context, node: str) -> None:
        if self.info.node_scoped:
            await ctx.server.node_access.check_read(ctx.user, ctx.info, node)

    async def get(self, ctx: Context) -> web.StreamResponse:
        await self._check_node(ctx, "")
        return await self._answers.one(ctx, self.find(ctx))

    async def list(self, ctx: Context) -> web.StreamResponse:
        options = read_options(self.info, ctx.query, ctx.info.namespace, watch=False)
        await self._check_node(ctx, options.selection.node)
        version, items = await self._state(options)
        token, remaining = "", None
        if options.position is not None or (options.limit and not _is_plain_kubectl_get(ctx, options)):
            whole = items
            items, token, remaining = _page(items, version, options)
            self._remember(version, options.selection, whole if token else None)
        chosen = [stored for _, stored in items]
        return await self._answers.many(ctx, chosen, version, token, remaining, options.selection.node)

    async def _state(self, options: ListOptions) -> tuple[int, Items]:
        """Return the list's resource version and the sorted, selected objects at that version."""
        stores, name = self.stores, self.info.store
        await stores.whole()
        current = stores.version
        if options.position is not None:
            version = options.position.version
            known = self._lists.get((version, options.selection))
            if known is not None:
                return version, known
            try:
                return version, await _chosen(stores.parts_at(name, version), options.selection)
            except errors.StatusError as error:
                raise errors.expired(
                    "The provided continue parameter is too old to display a consistent list result. You can "
                    "start a new list without the continue parameter."
                ) from error
        if options.version and options.match == "Exact":
            return options.version, await _chosen(stores.parts_at(name, options.version), options.selection)
        if options.version and options.version > current:
            raise errors.timeout(f"Too large resource version: {options.version}, current: {current}")
        selection = options.selection
        if selection.node or selection.name:
            return current, sorted(stores.items(name, selection), key=_by_key)
        return current, await _chosen(stores.sorted_parts(name), selection)

    def _remember(self, version: int, selection: Selection, items: Items | None) -> None:
        """Cache a paginated list, so that it is not rebuilt for each page."""
        self._lists.pop((version, selection), None)
        if items is not None:
            self._lists[(version, selection)] = items
            while len(self._lists) > _KEPT_LISTS:
                del self._lists[next(iter(self._lists))]

    async def watch(self, ctx: Context) -> web.StreamResponse:
        options = read_options(self.info, ctx.query, ctx.info.namespace, ctx.info.name, watch=True)
        selection = options.selection
        await self._check_node(ctx, selection.node)
        if self.on_watch is not None:
            self.on_watch(ctx, selection.node)
        encoder = encoder_for(ctx.form, self.info, selection.node, ctx.query, self.stores.frames)
        since = options.version or None
        if options.send_initial_events:
            since = None
        watcher = Watcher(
            selection,
            limit=self._watch_limit,
            bookmarks=options.bookmarks,
            on_close=aborter(ctx.http),
        )
        await self.stores.turn()
        snapshot = self.stores.watch([self.info.store], selection, since, watcher)
        first: Iterable[bytes] = ()
        asked = bool(options.send_initial_events) and options.bookmarks
        if since is None and (asked or (self.info.bookmark_always and self._wants_bookmark(ctx, options))):
            # Encoded when it is sent: a Table's columns go with whatever is encoded first.
            first = (encoder.bookmark(version, asked) for version in [self.stores.version])
        stream = WatchStream(ctx, self.stores, watcher, encoder)
        return await stream.run(snapshot, first, options.timeout)

    @staticmethod
    def _wants_bookmark(ctx: Context, options: ListOptions) -> bool:
        # A bookmark on a Table watch is a row without a name in what kubectl prints.
        return ctx.form.transform != "Table" or options.bookmarks


def aborter(request: web.BaseRequest) -> Callable[[], None]:
    """Return a callback that aborts the connection if the client has not read all sent data."""

    def abort() -> None:
        transport = request.transport
        if transport is not None and transport.get_write_buffer_size() > 0:
            transport.abort()

    return abort


def _by_key(item: tuple[Key, Stored]) -> Key:
    return item[0]


async def _chosen(parts: Iterable[Items], selection: Selection) -> Items:
    chosen: Items = []
    async for part in paced(parts):
        chosen += part if selection.everything else [item for item in part if selection.wants(item[1].record)]
    return chosen


def _is_plain_kubectl_get(ctx: Context, options: ListOptions) -> bool:
    """Whether this is a plain ``kubectl get``, which is served without pagination.

    kubectl fetches all pages before printing, and only five a second after the tenth. ListOptions.limit
    allows a server to return everything.
    """
    return (
        options.limit == _KUBECTL_CHUNK
        and ctx.form.transform == "Table"
        and ctx.http.headers.get("User-Agent", "").startswith("kubectl")
    )


def _page(items: Items, version: int, options: ListOptions) -> tuple[Items, str, int | None]:
    """Return the requested page of a sorted list, the continue token, and the number of remaining items."""
    start = 0
    if options.position is not None:
        start = bisect_right(items, (options.position.namespace, options.position.name), key=_by_key)
    end = start + options.limit
    if not options.limit or len(items) <= end:
        return items[start:], "", None
    page = items[start:end]
    namespace, name = page[-1][0]
    selective = options.selection.labels is not None or bool(options.selection.fields)
    remaining = None if selective else len(items) - end
    return page, Position(version, namespace, name).token(), remaining


Getter = Callable[[Context, str, str], Awaitable[Answer]]
"""Returns one object, given (context, namespace, name)."""
Lister = Callable[[Context, str], Awaitable[Iterable[Object]]]
"""Lists objects with kind and apiVersion, given (context, namespace). Other tasks run during the
iteration.
"""
Creator = Callable[[Context, str, Object], Awaitable[Answer]]
"""Handles a create request, given (context, namespace, object)."""


@dataclass
class Functions:
    """The handler for each verb of a FunctionEndpoint. A verb without a handler is not allowed."""

    get: Getter | None = None
    list: Lister | None = None
    create: Creator | None = None
    update: Creator | None = None
    delete: Getter | None = None
    create_code: int = 201
    extra: dict[str, Any] = field(default_factory=dict)


class FunctionEndpoint(Endpoint):
    """Serves computed responses, such as TokenReviews, statistics and live information."""

    def __init__(self, info: ResourceInfo, functions: Functions) -> None:
        super().__init__(info)
        self._functions = functions

    async def get(self, ctx: Context) -> web.StreamResponse:
        if self._functions.get is None:
            raise errors.method_not_allowed()
        answer = await self._functions.get(ctx, ctx.info.namespace, ctx.info.name)
        return _finish(ctx, self.info, answer, 200)

    async def list(self, ctx: Context) -> web.StreamResponse:
        if self._functions.list is None:
            raise errors.method_not_allowed()
        options = read_options(self.info, ctx.query, ctx.info.namespace, watch=False)
        answer = DataList(ctx, self.info)
        documents = await self._functions.list(ctx, ctx.info.namespace)
        await answer.extend(each if options.selection.chooses(each) else None for each in documents)
        return await answer.response()

    async def create(self, ctx: Context) -> web.StreamResponse:
        if self._functions.create is None:
            raise errors.method_not_allowed()
        check_write_options(ctx.info.verb, ctx.query)
        body = await read_object(ctx, self.info, self.info.kind, self.info.group, self.info.version)
        answer = await self._functions.create(ctx, ctx.info.namespace, body)
        return _finish(ctx, self.info, answer, self._functions.create_code)

    async def update(self, ctx: Context) -> web.StreamResponse:
        if self._functions.update is None:
            raise errors.method_not_allowed()
        check_write_options(ctx.info.verb, ctx.query)
        body = await read_object(ctx, self.info, self.info.kind, self.info.group, self.info.version)
        return _finish(ctx, self.info, await self._functions.update(ctx, ctx.info.namespace, body), 200)

    async def delete(self, ctx: Context) -> web.StreamResponse:
        if self._functions.delete is None:
            raise errors.method_not_allowed()
        check_write_options(ctx.info.verb, ctx.query)
        await read_delete_options(ctx)
        answer = await self._functions.delete(ctx, ctx.info.namespace, ctx.info.name)
        return _finish(ctx, self.info, answer, 200)

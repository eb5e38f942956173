"""Serve a node's multiplexed watch: several resources in one stream, in causal order.

``GET PATH?nodeName=N&resourceVersion=R`` is framed like any watch (protobuf or JSON lines); the kind
identifies each object's resource. Without a version, the server sends the node's full state in the configured
order (groups before the policies that use them), then a BOOKMARK. With a version still in this process's
history, it sends every later change. Any other version gets 410, and the client starts over.

Later BOOKMARKs (about one a minute) carry a version to resume from. A ``MARKER`` event carries a Pod as
PartialObjectMetadata (namespace, name, uid) and means that all changes caused by that Pod have been sent.
Markers of already known Pods precede the first BOOKMARK, or come immediately on a resumed stream.

``beats=1`` requests a heartbeat BOOKMARK every 0.2 s, so that an agent can detect a hung controller.
``beatFactor=N`` multiplies the period by N, for a large cluster or the only controller. An older controller
ignores it, which is harmless.

``checkpoints=1`` requests an event after each batch, and after the initial markers (apis.controlplane.holds).

Further resources are sent only on request, because an older agent rejects unknown kinds.
"""

from __future__ import annotations

import asyncio
import itertools
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence

from aiohttp import web

from apis.controlplane import holds
from apis.record import Media
from apiserver import errors
from apiserver.endpoints import aborter
from apiserver.parsing.negotiation import negotiate
from apiserver.parsing.options import watch_seconds
from apiserver.request import JSON, PROTOBUF, Context
from apiserver.resources import ResourceInfo
from apiserver.storage.resourceversions import parse_version
from apiserver.storage.selection import Selection
from apiserver.stores import Stores
from apiserver.watch.events import BodyEncoder
from apiserver.watch.stream import WatchStream
from apiserver.watch.watcher import Marker, Watcher

KnownPods = Callable[[str], Iterable[tuple[str, str, str]]]
"""Returns (namespace, name, uid) of each Pod on a node whose changes have all been published."""

Confirmation = Callable[[str, Mapping[str, str]], bytes | None]
"""Returns a protobuf frame if a node's query shows that it has a store's current objects; otherwise None."""

BEAT = 0.2  # seconds


class AgentWatch:
    """Serves the multiplexed watch. The initial state is sent in the order of ``infos``.

    ``optional`` has further resources, by the query parameter and value that request each.
    ``checkpoint`` returns the frame with a node's current checkpoint. It also takes the version from which
    the watch resumes, or 0. The frame from one of the ``confirmations`` replaces its store's initial state.
    """

    def __init__(
        self,
        stores: Stores,
        infos: Sequence[ResourceInfo],
        known_pods: KnownPods | None = None,
        watch_limit: int = 262_144,
        optional: Mapping[tuple[str, str], ResourceInfo] | None = None,
        checkpoint: Callable[[str, int], bytes] | None = None,
        confirmations: Mapping[str, Confirmation] | None = None,
    ) -> None:
        self._confirmations = confirmations or {}
        self._checkpoint = checkpoint
        self._stores = stores
        self._infos = {info.store: info for info in infos}
        self._optional = optional or {}
        self._known_pods = known_pods or (lambda _node: ())
        self._watch_limit = watch_limit
        self._listening: Counter[tuple[str, int]] = Counter()  # watches with heartbeats, by node and factor
        for info in infos:
            stores.add(info.store)

    async def serve(self, ctx: Context) -> web.StreamResponse:
        return await self.stream(ctx, await self.authorized_node(ctx))

    async def authorized_node(self, ctx: Context) -> str:
        """Return the node that the request names, if the client may act for it."""
        if ctx.http.method != "GET":
            raise errors.method_not_allowed()
        node = ctx.query.get("nodeName", "")
        if not node:
            raise errors.bad_request("the parameter nodeName is missing: set it to the node to watch")
        await ctx.server.node_access.check_acts_for(ctx.user, node)
        return node

    async def stream(self, ctx: Context, node: str) -> web.StreamResponse:
        version = parse_version(ctx.query.get("resourceVersion", ""))
        if version is None:
            raise errors.expired("The resourceVersion for the provided watch is not of this server.")
        listener = node, _beat_factor(ctx.query.get("beatFactor", "1"))
        form = negotiate(ctx.http.headers.get("Accept", ""), served=(JSON, PROTOBUF), watch=True, table=False)
        media = Media.PROTOBUF if form.media == PROTOBUF else Media.JSON
        infos = self._infos | {
            info.store: info for (key, value), info in self._optional.items() if ctx.query.get(key) == value
        }
        encoder = BodyEncoder(media, infos, node, self._stores.frames)
        wants_checkpoints = ctx.query.get(holds.PARAMETER) == "1" and media is Media.PROTOBUF
        checkpoint = self._checkpoint if wants_checkpoints else None
        watcher = Watcher(
            Selection(node=node),
            limit=self._watch_limit,
            bookmarks=True,
            markers=True,
            on_close=aborter(ctx.http),
            checkpoints=checkpoint is not None,
        )
        await self._stores.turn()
        snapshot = self._stores.watch(infos, watcher.selection, version or None, watcher)
        first: list[bytes] = []
        pods = [Marker(*pod) for pod in self._known_pods(node)]
        if version:
            # Missed events are already queued; the markers follow them.
            for pod in pods:
                watcher.offer_marker(pod)
            if checkpoint is not None:
                watcher.queue((holds.CHECKPOINT, checkpoint(node, version)))
        else:
            for store, confirm in self._confirmations.items():
                if store in infos and media is Media.PROTOBUF and (frame := confirm(node, ctx.query)):
                    snapshot.omit(store)
                    first.append(frame)
            first += map(encoder.marker, pods)
            if checkpoint is not None:
                first.append(checkpoint(node, 0))
            first.append(encoder.bookmark(self._stores.version, True))
        stream = WatchStream(ctx, self._stores, watcher, encoder)
        if ctx.query.get("beats") != "1":
            return await stream.run(snapshot, first, watch_seconds(ctx.query))
        self._listening[listener] += 1
        try:
            return await stream.run(snapshot, first, watch_seconds(ctx.query))
        finally:
            self._listening[listener] -= 1
            if not self._listening[listener]:
                del self._listening[listener]

    async def beat(self) -> None:
        """Send heartbeats until cancelled."""
        loop = asyncio.get_running_loop()
        due = loop.time()
        for tick in itertools.count():
            due = max(due + BEAT, loop.time())  # the lag of a busy event loop must not add up over the ticks
            await asyncio.sleep(due - loop.time())
            for node, factor in self._listening:
                if (tick + hash(node)) % factor == 0:  # the hash spreads the nodes over the ticks
                    self._stores.remind(node)


def _beat_factor(text: str) -> int:
    if not (text.isdecimal() and len(text) <= 4 and int(text) > 0):
        raise errors.bad_request("the parameter beatFactor must be a whole number from 1 to 9999")
    return int(text)

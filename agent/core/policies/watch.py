"""Maintain the watch on the controller.

The multiplexed watch ``/agentwatch`` is tried first. On 404 or 403 (upstream's controller), the agent falls
back to separate watches, which are mutually unordered and cannot resume. The EgressGroup watch is optional.

A stream that ends is reopened, with jittered backoff if it was short-lived. An expired version (410), a lost
event or undecodable data causes a full resync.

With several controller replicas, missing heartbeats trigger a failover (`agent.core.policies.heartbeat`).
With one, the stream stays open, but the agent counts as disconnected until data arrives. If it has begun to
watch Nodes itself by then, it resyncs.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from agent.core.policies.cache import UnknownGroup
from agent.core.policies.heartbeat import SOLE_BEAT_FACTOR, HeartbeatMonitor
from agent.core.policies.objects import OF_POLICIES, Kind, Policy
from agent.core.policies.stream import Item, NodeUpdate, Snapshot, StreamError, WatchStream
from apis.controlplane import holds, nodes
from client.errors import ApiError, ConnectionFailed, Silent
from runtime import log
from runtime.backoff import Backoff
from runtime.clustersize import period_factor
from runtime.loopclock import loop_time
from runtime.pace import Pace

logger = log.get(__name__)

MULTIPLEXED = "/agentwatch"
GROUP_PATH = "/apis/controlplane.antrea.io/v1beta2"
ACCEPT = "application/vnd.kubernetes.protobuf;stream=watch, application/vnd.kubernetes.protobuf"

IDLE = 180.0  # seconds without a byte: our controller sends a bookmark about once a minute
BATCH = 200
PIECE = 1 << 12  # bytes that are decoded at once: some 25 policies
LARGE = 1 << 14  # an event of more bytes is decoded in a thread: on the loop it could take 10 ms
STABLE = 5.0  # seconds that a stream must last to reset the backoff


class Source(Protocol):
    """The subset of ``RestClient`` that watching needs."""

    def stream(
        self,
        path: str,
        *,
        query: Mapping[str, str] | None = None,
        accept: str = ACCEPT,
        idle_timeout: float | None = None,
    ) -> AbstractAsyncContextManager[AsyncIterable[bytes]]: ...


class NodeReceiver(Protocol):
    """Receives the Nodes on the stream. Implemented by ``NodeSource``."""

    digest: str  # of the summaries that it has, or empty

    def receive(self, update: NodeUpdate) -> None: ...

    def resumed(self) -> None: ...

    def disconnected(self) -> None: ...


Connect = Callable[[], Awaitable[Source]]  # called for each connection: the controller may move
Apply = Callable[[list[Item]], Awaitable[None]]


class Watcher:
    """Watches the controller until cancelled. ``apply`` receives event batches and may raise UnknownGroup.
    ``avoid`` is called when a controller fails; ``several`` returns whether others may exist.
    ``cluster_size`` returns the number of Nodes, or 0 if it is not known. ``heartbeat_timeout`` is the
    minimum silence, in seconds, after which a controller is considered hung. ``on_change`` is called when
    `connected` or `is_open` changes.
    """

    def __init__(
        self,
        node: str,
        connect: Connect,
        apply: Apply,
        *,
        on_change: Callable[[bool], None] | None = None,
        avoid: Callable[[], None] = lambda: None,
        several: Callable[[], bool] = lambda: False,
        known: Mapping[str, Policy] | None = None,
        cluster_size: Callable[[], int] = lambda: 0,
        heartbeat_timeout: float = 0.0,
    ) -> None:
        self._cluster_size = cluster_size
        self._node = node
        self._connect = connect
        self._apply = apply
        self._on_change = on_change
        self._avoid = avoid
        self._several = several
        self._known = known
        self._attention = HeartbeatMonitor(heartbeat_timeout)
        self._source: Source | None = None
        self._version: str | None = None
        self._batched = False
        self.min_pod_version = 0  # a replica that has not reached it would undo acknowledged changes
        self._open: set[Kind] = set()
        self._silent = False  # the only controller has stopped sending on the open stream
        self._trouble = ""
        self.multiplexed: bool | None = None  # None: no controller has answered yet
        self.snapshots = 0
        self.nodes: NodeReceiver | None = None  # set it before `run` to request Nodes

    @property
    def is_open(self) -> bool:
        """All streams that policies need are open."""
        return self._open >= OF_POLICIES

    @property
    def connected(self) -> bool:
        """The streams are open, and the controller does not hang."""
        return self.is_open and not self._silent

    async def run(self) -> None:
        self._version = None  # after a crash, what was read may not have been applied
        backoff = Backoff(initial=0.1, maximum=5.0)
        while True:
            started = loop_time()
            source = None
            try:
                source = await self._connect()
                if source is not self._source:  # another controller, which has other versions
                    self._source, self._version = source, None
                await self._follow(source)
            except (ApiError, ConnectionFailed, StreamError, UnknownGroup) as error:
                if source is not None and _should_fail_over(error):
                    self._avoid()
                if not isinstance(error, ConnectionFailed) and not _is_temporary(error):
                    self._version = None
                self._report(str(error))
            finally:
                if self.nodes is not None:
                    self.nodes.disconnected()
            if loop_time() - started > STABLE:
                backoff.reset()
            await backoff.wait()

    async def _follow(self, source: Source) -> None:
        try:
            await self._multiplexed(source)
        except ApiError as error:
            # Upstream's controller authorizes before it routes, so an unknown path can give 403.
            if error.status not in (403, 404):
                raise
            if self.multiplexed is not False:
                logger.info("The controller has no %s: using its separate watches", MULTIPLEXED)
            self.multiplexed = False
            if self.nodes is not None:
                self.nodes.receive(NodeUpdate())
            await self._separate()

    async def _multiplexed(self, source: Source) -> None:
        stream = WatchStream(Kind, self._version, self._known, self._batched)
        query = {"nodeName": self._node, holds.PARAMETER: "1"}
        if self.min_pod_version:
            query[holds.MIN_VERSION] = str(self.min_pod_version)
        if stream.version is not None:
            query["resourceVersion"] = stream.version
        if self.nodes is not None:
            query[nodes.PARAMETER] = nodes.FORMAT
            if stream.version is None and self.nodes.digest:
                query[nodes.DIGEST_PARAMETER] = self.nodes.digest
        several, factor = self._several(), period_factor(self._cluster_size())
        query["beats"] = "1"
        if (beat_factor := factor if several else factor * SOLE_BEAT_FACTOR) > 1:
            query["beatFactor"] = str(beat_factor)
        opened = source.stream(MULTIPLEXED, query=query, accept=ACCEPT, idle_timeout=IDLE)
        if several:
            opened = self._attention.monitor(opened, lambda: stream.synced, factor)
        try:
            async with opened as chunks:
                self.multiplexed = True
                await self._read(
                    chunks if several else self._attention.observe(chunks, self._on_silence, factor),
                    stream,
                    # Resume with fewer heartbeats once the Nodes are listed, or have doubled.
                    until=lambda: stream.synced and period_factor(self._cluster_size()) >= 2 * factor,
                )
        finally:
            self._version = stream.version if stream.synced else None
            self._batched = stream.batched

    async def _separate(self) -> None:
        """Run upstream's separate watches, reopening each as it ends, until one cannot be opened."""
        tasks = [asyncio.create_task(self._one(kind)) for kind in Kind]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _one(self, kind: Kind) -> None:
        backoff, patience = Backoff(initial=0.1, maximum=5.0), Backoff(initial=5.0, maximum=300.0)
        while True:
            source = await self._connect()
            started = loop_time()
            stream = WatchStream((kind,), known=self._known)
            query = {"watch": "true", "fieldSelector": f"nodeName={self._node}"}
            try:
                async with source.stream(f"{GROUP_PATH}/{kind.value}", query=query, accept=ACCEPT) as chunks:
                    await self._read(chunks, stream)
            except (StreamError, UnknownGroup) as error:
                self._report(str(error))
            except ApiError as error:
                if kind in OF_POLICIES or error.status not in (403, 404):
                    raise
                logger.info("Failed to watch EgressGroups, retrying later: %s", error)
                await patience.wait()
                continue
            if loop_time() - started > STABLE:
                backoff.reset()
            await backoff.wait()

    async def _read(
        self, chunks: AsyncIterable[bytes], stream: WatchStream, until: Callable[[], bool] = lambda: False
    ) -> None:
        if self.nodes is not None and stream.synced:
            self.nodes.resumed()
        try:
            self._set_state(self._open | stream.kinds)
            pace = Pace()
            async for chunk in chunks:
                if self._silent:
                    if self.nodes is not None:
                        self.nodes.resumed()
                    self._set_state(self._open)
                await self._feed(stream, chunk, pace)
                if until():
                    return
        finally:
            self._set_state(self._open - stream.kinds)

    def _on_silence(self, error: Silent) -> None:
        if self._several():  # a replica was added after the stream began
            raise error
        self._report(str(error))
        self._set_state(self._open, silent=True)
        if self.nodes is not None:
            self.nodes.disconnected()

    async def _feed(self, stream: WatchStream, chunk: bytes, pace: Pace) -> None:
        """Decode a chunk and apply its events in batches of about BATCH."""
        items: list[Item] = []
        at = 0
        while at < len(chunk):
            if stream.pending > LARGE:
                # Decode a large object in a thread, to keep the event loop responsive.
                piece = chunk[at : at + 4 * LARGE]
                items += await asyncio.to_thread(stream.feed, piece)
            else:
                piece = chunk[at : at + PIECE]
                items += stream.feed(piece)
            at += len(piece)
            for update in stream.take_node_updates():
                if self.nodes is not None:
                    self.nodes.receive(update)
            if len(items) >= BATCH or (items and at == len(chunk)):
                await self._apply(items)
                self.snapshots += sum(isinstance(item, Snapshot) for item in items)
                items = []
            if pace.due():
                await pace.yield_to_loop()

    def _set_state(self, open_kinds: set[Kind], silent: bool = False) -> None:
        before = self.is_open, self.connected
        self._open, self._silent = open_kinds, silent
        if (self.is_open, self.connected) != before:
            if self.connected:
                logger.info(
                    "Connected to the controller (%s)",
                    "one stream" if self.multiplexed else "separate streams",
                )
                self._trouble = ""
            if self._on_change is not None:
                self._on_change(self.connected)

    def _report(self, trouble: str) -> None:
        """Log a watch error. Repeats are logged only at verbosity 2."""
        level = log.V(2) if trouble == self._trouble else log.V(0)
        logger.log(level, "Failed to watch the controller, keeping the current policies: %s", trouble)
        self._trouble = trouble


def _should_fail_over(error: Exception) -> bool:
    """Return whether the error is specific to this replica, so that another one may work."""
    if isinstance(error, ApiError):
        return error.status >= 500 or error.status == 429
    return isinstance(error, ConnectionFailed)


def _is_temporary(error: Exception) -> bool:
    """Return whether the API error leaves the resourceVersion valid for resuming."""
    return isinstance(error, ApiError) and error.status != 410 and error.status != 400

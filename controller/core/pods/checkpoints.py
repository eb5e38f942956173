"""End each batch with a checkpoint, which tells agents up to which Pod event their policies are current."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence, Set
from typing import Final

from msgspec.structs import replace

from apis.controlplane.holds import (
    MAX_STUCK_NODES,
    Checkpoint,
    Position,
    longest_wait,
    routine_interval,
    version_of,
)
from apis.controlplane.records import GroupDelta
from apis.kubernetes.core import Node
from apis.record import Change
from apiserver.stores import Stores
from client.reflector import Advance
from client.resources import NAMESPACES, NODES, PODS
from computation.graph import Graph
from computation.groups import ADDRESS_GROUPS
from computation.peers import addresses_in, addresses_of, peer_groups
from controller.core.informers.inputs import Key, Operation
from controller.core.informers.markers import Markers
from controller.core.informers.watches import Watches, name_of
from controller.core.pods.arrivals import Arrivals
from controller.core.pods.progress import Progress
from controller.core.pods.reassigned import ReassignedAddresses
from controller.core.pods.stale import Removal, StaleAddresses
from controller.core.pods.tracker import Batch, PodTracker
from runtime.loopclock import loop_time
from runtime.pace import UrgentPace, paced
from runtime.workqueue import ReconcileLoop

STUCK_AFTER: Final = 5.0  # seconds that a Node's ended Pod may delay ``Position.settled``
NAMESPACE_TIMEOUT: Final = 30.0  # seconds that a missing Namespace may delay ``Position.version``
CATCH_UP_RATE: Final = 500  # checkpoints a second for the Nodes that no batch has affected
TIDY_PERIOD: Final = 5.0  # seconds

_ADVANCE, _RELEASE = "pod-version", "pod-release"  # kinds of operation


class Checkpoints:
    """Create it before any other consumer of Pods: it puts the tracker between their watch and the graph."""

    def __init__(
        self, graph: Graph, stores: Stores, watches: Watches, markers: Markers, progress: Progress
    ) -> None:
        self._graph = graph
        self._stores = stores
        self._queue = watches.queue
        self._markers = markers
        self.progress = progress
        self.pods = PodTracker(graph, progress, markers.uid)
        self.stale = StaleAddresses(progress)
        self.current = Checkpoint(reassigned=())  # of the last published batch
        self._arrivals = Arrivals(lambda: len(self.pods.addresses.cidrs) - len(progress.acknowledged.values))
        self._reassigned = ReassignedAddresses()
        self._frames: dict[tuple[bool, int], bytes] = {}  # of ``current``, by urgency and postponement
        self._awaited: set[str] = set()  # the Nodes that new Pods wait for, until they are sent those Pods
        # Called after each batch, with the Nodes whose Pods have changed addresses.
        self.listeners: list[Callable[[Set[str]], None]] = []
        self._listed = False  # the current batch ends a list of Pods
        self._sent: dict[str, Position] = {}
        self._unexpired = deque[tuple[float, int]]()  # versions, and when Nodes should have them
        self._overdue = 0  # the last version whose time has passed
        self._deleted_nodes: set[str] = set()
        self.catch_up = ReconcileLoop("checkpoints", self._catch_up, debounce=0.1, at_start=False)
        self.tidy = ReconcileLoop("ended-pods", self._tidy, resync=TIDY_PERIOD)
        watches.on_advance(PODS, self._queue_advance)
        watches.also(NODES, self._node_changed)
        watches.applications[name_of(PODS)] = self.pods.pod_changed
        watches.applications[name_of(NAMESPACES)] = self.pods.namespace_changed
        watches.applications[_ADVANCE] = self._advance
        watches.applications[_RELEASE] = lambda key, _: self.pods.release_disconnected(key[1])
        progress.acknowledged.listeners.append(self._release_if_disconnected)

    def of(self, node: str, since: int = 0) -> bytes:
        """Return the encoded checkpoint for a Node's stream, which may resume from the version ``since``."""
        urgent, postponement = variant = node in self._awaited, self._arrivals.remaining_seconds()
        lingering = self.pods.lingering.get(node, {})
        is_shared = not (lingering or since)
        if is_shared and variant in self._frames:
            return self._frames[variant]
        frame = replace(
            self.current,
            ended=tuple(each.pod for each in lingering.values()),
            urgent=urgent,
            reassigned=self._reassigned.since(since) if since else self.current.reassigned,
            postpone_reports=postponement,
        ).frame()
        if is_shared:
            self._frames[variant] = frame
        return frame

    def first(self, node: str, since: int) -> bytes:
        """Like `of`, for a new stream."""
        self._arrivals.note(node)
        return self.of(node, since)

    def is_overdue(self, node: str) -> bool:
        """Return whether a Node lacks changes of Pods that a healthy agent would have acknowledged."""
        self._expire()
        return node in self.progress.acknowledged.values and self.progress.is_late(node, self._overdue)

    def _expire(self) -> None:
        while self._unexpired and self._unexpired[0][0] <= loop_time():
            self._overdue = self._unexpired.popleft()[1]

    # --- inputs ---

    def _queue_advance(self, advance: Advance) -> None:
        """Queue the Pod watch's version behind the events that lead up to it."""
        self._queue.put(Operation(_ADVANCE, ("", ""), advance))

    def _advance(self, _: Key, advance: Advance) -> None:
        version = version_of(advance.version)
        if version < self.pods.version:  # etcd was restored from a backup
            self.stale.clear()
            for node, last in list(self.progress.acknowledged.values.items()):
                if last is not None:
                    self.progress.forget(node)
        self.pods.advance(version)
        self._listed |= advance.listed
        if not advance.listed:
            self.pods.newest = version

    def _node_changed(self, key: Key, node: Node | None) -> None:
        self.pods.addresses.node_changed(key[1], node)
        if node is None:
            self._deleted_nodes.add(key[1])
            self.pods.release_disconnected(key[1])
        else:
            self._deleted_nodes.discard(key[1])

    def _release_if_disconnected(self, node: str) -> None:
        if self.pods.disconnected(node):
            self._queue.put(Operation(_RELEASE, ("", node), None))

    # --- the end of a batch ---

    async def finish(self, changes: Sequence[Change]) -> None:
        """Send a checkpoint to the Nodes that the published batch concerns."""
        batch, self.pods.batch = self.pods.batch, Batch()
        if self._listed:
            self._listed = False
            self.stale.assume_all(self.pods.version, self._stores.spanned_nodes(ADDRESS_GROUPS))
            self._awaited |= self.stale.unknown_nodes()
        await self._record_removals(changes, batch)
        async for key in paced(batch.relabelled):
            if (endpoint := self._graph.pod(*key)) is not None:
                self._markers.repeat(endpoint.node, key)
        await self._note_awaited(batch.announced)
        reassigned = await self._record_reassigned(changes)
        previous, position = self.current.position, self._position()
        self.current = Checkpoint(position, min(self.pods.newest, position.version), reassigned=reassigned)
        self._frames = {}
        pace = UrgentPace()
        for node in self._stores.take_notified_nodes() | batch.nodes | self._awaited:
            self._send(node)
            if pace.due():
                await pace.yield_to_loop()
        if reassigned != ():  # later checkpoints do not end this batch's changes
            self.current, self._frames = replace(self.current, reassigned=()), {}
        if position.version >= self.pods.newest:
            self._awaited = set()
        if position != previous:
            self.catch_up.trigger()
            nodes = len(self.pods.addresses.cidrs)
            delay = nodes / CATCH_UP_RATE + routine_interval(nodes) + longest_wait(nodes)
            self._unexpired.append((loop_time() + delay, position.version))
            self._expire()
        for node in batch.nodes:  # its agent may have acknowledged to a faster replica
            self._release_if_disconnected(node)
        for listener in self.listeners:
            listener(batch.nodes)

    async def _note_awaited(self, announced: Set[Key]) -> None:
        """Note the Nodes that these Pods' claims wait for, even if their groups already have the address."""
        spans: dict[str, frozenset[str]] = {}
        async for key in paced(announced):
            if (endpoint := self._graph.pod(*key)) is not None:
                self._awaited.add(endpoint.node)
                spans |= peer_groups(endpoint)
                for address in addresses_of(endpoint):
                    self._awaited.update(*(behind for _, behind in self.stale.groups(address)))
        self._awaited.update(*spans.values())

    async def _record_reassigned(self, changes: Sequence[Change]) -> tuple[bytes, ...] | None:
        """Keep the batch's reassigned addresses for resumed watches, and return them for its checkpoint."""
        moved, self.pods.addresses.moved = self.pods.addresses.moved, set()
        if not any(change.resource == ADDRESS_GROUPS for change in changes):
            return ()
        async for key in paced(list(self.pods.without_namespace)):  # they join groups when it arrives
            moved.update(addresses_of(self._graph.pod(*key)))
        self._reassigned.add(self._stores.version, moved)
        return self._reassigned.since(self._stores.version - 1)

    async def _record_removals(self, changes: Sequence[Change], batch: Batch) -> None:
        # The cause need not be a Pod event, so only the next one proves that a Node has this batch.
        unreleased = max(self.pods.version, self.pods.newest) + 1, ""

        def record(addresses: list[bytes], group: str, span: frozenset[str]) -> None:
            for address in addresses:
                version, home = batch.released.get(address, unreleased)
                self.stale.add(address, group, Removal(version, span, home))

        async for change in paced(changes):
            old, delta = change.old, change.delta
            if change.resource == ADDRESS_GROUPS and old and old.span and isinstance(delta, GroupDelta):
                async for member in paced(delta.removed):
                    record(addresses_in(member.encoded), old.name, old.span)
        async for endpoint in paced(batch.withdrawn):  # another replica may have published it
            for group, span in peer_groups(endpoint).items():
                record(addresses_of(endpoint), group, span)

    def _position(self) -> Position:
        now, version = loop_time(), self.pods.version
        for key, (announced, since) in list(self.pods.without_namespace.items()):
            if self._graph.has_namespace(key[0]) or now > since + NAMESPACE_TIMEOUT:
                del self.pods.without_namespace[key]
            else:
                version = min(version, max(0, announced - 1))
        settled, stuck = version, list[str]()
        for node, pods in self.pods.lingering.items():
            oldest = min(pods.values(), key=lambda each: each.after)
            if now > oldest.since + STUCK_AFTER and len(stuck) < MAX_STUCK_NODES:
                stuck.append(node)
            else:
                settled = min(settled, oldest.after)
        return Position(version, settled, tuple(stuck))

    def _send(self, node: str) -> None:
        if self._stores.checkpoint(node, self.of(node)):
            self._sent[node] = self.current.position

    # --- background work ---

    async def _catch_up(self) -> None:
        """Bring the other Nodes' positions up to date, so that their stale addresses can be forgotten."""
        nodes = self._stores.checkpointed_nodes()
        self._sent = {node: self._sent[node] for node in nodes if node in self._sent}
        for number, node in enumerate(nodes, 1):
            await self._stores.whole()
            if self._sent.get(node) != self.current.position:
                self._send(node)
            if number % 50 == 0:
                await asyncio.sleep(50 / CATCH_UP_RATE)

    async def _tidy(self) -> None:
        async for node in paced(list(self.pods.lingering)):
            self._release_if_disconnected(node)
        if self._position() != self.current.position:  # a timeout has passed, so run a batch
            self._queue.put(Operation(_RELEASE, ("", ""), None))
        spanned = self._stores.spanned_nodes(ADDRESS_GROUPS)
        for node in self._deleted_nodes - self.progress.connected - spanned:
            if node in self.pods.lingering or any(self._markers.known(node)):
                continue  # its agent may still confirm that its Pods are disconnected
            self._deleted_nodes.remove(node)
            self.progress.forget(node)
            self.pods.forget_node(node)
        await self.stale.prune(spanned)

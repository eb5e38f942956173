"""The agent's policy controller: connects the watch, cache, disk, datapath and status reports.

It also tracks the local Pods of each Egress, which arrive on the same stream. If the controller or the disk
fails, the installed rules stay in place.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from pathlib import Path

from agent.config.limits import NamespaceLimits
from agent.core.interfaces import InterfaceChange, InterfaceStore
from agent.core.policies.cache import RuleCache, UnknownGroup
from agent.core.policies.capabilities import NodeCapabilities
from agent.core.policies.channel import ControllerChannel
from agent.core.policies.disk import PolicyDisk
from agent.core.policies.fqdn_cache import FQDNCache
from agent.core.policies.groups import Object, patched
from agent.core.policies.namefile import NameFile
from agent.core.policies.objects import OF_POLICIES, ORDER, Kind
from agent.core.policies.readiness import PolicyReadiness
from agent.core.policies.reassignments import reassigned
from agent.core.policies.reconcile import PolicyFlows, Reconciler
from agent.core.policies.report import Reporter
from agent.core.policies.resolve import Families
from agent.core.policies.stream import Deleted, Item, Marker, Patched, Put, Snapshot
from agent.core.policies.watch import LARGE, Watcher
from agent.datapath.pipeline.results import ProgrammerError
from agent.net.model import Direction, IPAddress
from apis.controlplane.holds import Checkpoint
from client.rest import RestClient
from runtime import log
from runtime.backoff import Backoff
from runtime.pace import Pace, paced
from runtime.tasks import Supervisor
from runtime.timeouts import wait_for
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

FLUSH_DELAY = 1.0  # seconds that changes may stay in the journal only
FIRST_SYNC_TIMEOUT = 5.0  # seconds to wait for a controller when nothing is on the disk


class PolicyController:
    """Receives and enforces this Node's policies.

    ``connect`` returns a client for each new watch; ``reuse`` (default: ``connect``) returns the current one
    for reports. ``avoid`` is called when that controller fails, and ``several`` returns whether others may
    exist. ``flows`` receives rules, ``commit`` installs them, and ``refused`` returns a rule's errors from
    OVS. ``families`` are the Node's IP families (4, 6).
    """

    def __init__(
        self,
        *,
        node: str,
        directory: Path,
        connect: Callable[[], Awaitable[RestClient]],
        reuse: Callable[[], Awaitable[RestClient]] | None = None,
        avoid: Callable[[], None] = lambda: None,
        several: Callable[[], bool] = lambda: False,
        cluster_size: Callable[[], int] = lambda: 0,
        heartbeat_timeout: float = 0.0,
        flows: PolicyFlows,
        commit: Callable[[], Awaitable[object]],
        interfaces: InterfaceStore,
        families: Families,
        refused: Callable[[str], Sequence[object]] = lambda _: (),
        minimum_ttl: int = 0,
        abilities: NodeCapabilities = NodeCapabilities(),
        limits: NamespaceLimits | None = None,
    ) -> None:
        """Create the controller. ``minimum_ttl`` is the lowest TTL of FQDN addresses, in seconds."""
        self.names = FQDNCache(minimum_ttl)
        self._name_file = NameFile(directory / "names.json")
        self._names_changed = False
        self.cache = RuleCache(self.names)
        limits = limits or NamespaceLimits()
        self.cache.backlog.rules_per_round = limits.rules_per_round
        self.cache.namespace_names.max_names = limits.fqdn_cache_names
        self.cache.namespace_names.max_addresses = limits.fqdn_cache_addresses
        self.cache.namespace_names.on_learned = self._record_name
        self.disk = PolicyDisk(directory)
        self.watcher = Watcher(
            node,
            connect,
            self.apply,
            on_change=self._on_connection,
            avoid=avoid,
            several=several,
            cluster_size=cluster_size,
            heartbeat_timeout=heartbeat_timeout,
            known=self.cache.policies,
        )
        self.readiness = PolicyReadiness(
            lambda: self.watcher.connected, lambda: self.watcher.multiplexed is True
        )
        self.reconciler = Reconciler(
            self.cache, flows, commit, interfaces.for_pod, families, refused, abilities, limits
        )
        self.reporter = Reporter(node, reuse or connect, self._wants_report, cluster_size)
        self.channel = ControllerChannel(node, reuse or connect, cluster_size)
        self._checkpoint: Checkpoint | None = None  # of the last batch in the cache
        self.egress_groups: dict[
            str, frozenset[tuple[str, str]]
        ] = {}  # Egress → (namespace, name) of its pods
        self._egress_callbacks: list[Callable[[], None]] = []
        self._state_callbacks: list[Callable[[], None]] = []
        # Called with the addresses of peers that may have a new owner, once the rules for it are committed.
        self.reassignment_listeners: list[Callable[[Collection[IPAddress]], None]] = []
        self._reassigned: set[IPAddress] = set()  # by the batches that arrived after the last round began
        self._uncommitted: set[IPAddress] = set()  # reassigned by earlier ones, until a round succeeds
        self.synced = asyncio.Event()  # set once a controller's full state has been received
        self._synced_kinds: set[Kind] = set()
        self._interfaces = interfaces
        self._loop = ReconcileLoop(
            "policies",
            self._reconcile,
            expected=(OSError, ProgrammerError),
            backoff=Backoff(0.1, 5),
            log_level=logging.ERROR,
        )
        self._disk_loop = ReconcileLoop(
            "policies-disk",
            self._flush,
            expected=(OSError,),
            backoff=Backoff(1, 30),
            debounce=FLUSH_DELAY,
            log_level=logging.ERROR,
            at_start=False,
        )
        self._open_rounds = deque[tuple[int, int]]()  # counts of events and queued policies at their starts
        self._retry_at: float | None = None  # when to retry rules that hit a capacity limit
        self._retry_backoff = Backoff(initial=1.0, maximum=30.0)
        self.rounds = 0
        interfaces.subscribe(self._on_interface)

    # --- startup ---

    async def restore(self) -> int:
        """Load the stored state and declare its rules without committing. Return the number of policies."""
        events = await asyncio.to_thread(lambda: list(self.disk.load()))
        pace = Pace()
        for event in events:
            if pace.due():
                await pace.yield_to_loop()
            try:
                self._change(event)
            except UnknownGroup as error:
                logger.log(log.V(2), "A record of the journal is left out: %s", error)
        self.disk.settle(lambda kind, name: self.cache.objects(kind).get(name))
        if self.disk.has_unflushed:
            self._disk_loop.trigger()
        await self.reconciler.stage()
        await self._restore_names()
        if events:
            logger.info(
                "Restored %d policies and %s from the disk", len(self.cache.policies), self._group_counts()
            )
        return len(self.cache.policies)

    async def _restore_names(self) -> None:
        """Load the FQDN caches from disk. Declare the rules first: they decide which Namespaces have one."""
        async for namespace, name, addresses in paced(await asyncio.to_thread(self._name_file.load_scoped)):
            self.cache.mark(self.cache.namespace_names.restore(namespace, name, addresses), ())
            self._save_names()  # this replaces the journal and any damaged file
        await self.reconciler.stage()

    def _record_name(self, namespace: str, name: str, addresses: Mapping[IPAddress, float]) -> None:
        if self._name_file.record(namespace, name, addresses):
            self._save_names()

    def _save_names(self) -> None:
        self._names_changed = True
        self._disk_loop.trigger()

    async def wait_for_state(self, timeout: float = FIRST_SYNC_TIMEOUT) -> bool:
        """Wait until the full set of policies is known, from disk or a controller. Return False on timeout.

        Call it between ``start`` and the first commit: without rules, the datapath would allow all traffic.
        """
        if self.disk.has_state:
            return True
        try:
            await wait_for(self.synced.wait(), timeout)
        except TimeoutError:
            logger.warning("No controller has answered and the disk has no full state: existing flows stay")
            return False
        await self.reconciler.stage()
        return True

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("policies-watch", self.watcher.run)
        supervisor.start("policies-disk", self._disk_loop.run)
        supervisor.start("policies-report", self.reporter.run)
        self.channel.start(supervisor)
        supervisor.on_close("the policies on the disk", self._close)

    def start_reconciling(self, supervisor: Supervisor) -> None:
        """Start committing changes. Call it after the pipeline's first synchronization."""
        self.cache.mark((), self.cache.policies)  # so the first round reports them as realized
        supervisor.start("policies-reconcile", self._loop.run)

    # --- events ---

    async def apply(self, items: list[Item]) -> None:
        """Apply watch events to the cache and the journal, all in one round. Raises UnknownGroup."""
        events: list[tuple[Item, Object | None]] = []
        async with self.reconciler.cache_lock:
            addresses = await reassigned(items, self.cache.address_groups)
            try:
                async for item in paced(items):
                    if isinstance(item, Snapshot):
                        self.channel.supported = any(isinstance(each, Checkpoint) for each in items)
                        await self._replace(item, events)
                    elif isinstance(item, Patched) and len(item.raw) > LARGE and item.kind in OF_POLICIES:
                        await self._patch_in_thread(item, events)
                    elif not isinstance(item, Marker | Checkpoint):
                        self._take(item, events)
            finally:
                self._write_ahead(events)  # in one write, and before the events can reach OVS
                if addresses:
                    self._reassigned |= addresses
                    self._loop.trigger()
            for item in items:
                if isinstance(item, Marker):
                    self._note_marker(item)
                elif isinstance(item, Checkpoint):
                    self._note_checkpoint(item)

    def _note_marker(self, marker: Marker) -> None:
        self.cache.backlog.flush(marker.namespace)  # the Pod may have moved to the queued policies
        self.readiness.note_received()
        self.readiness.note_marker(marker.uid)
        self._loop.trigger()

    def _note_checkpoint(self, checkpoint: Checkpoint) -> None:
        known = max(self.watcher.min_pod_version, checkpoint.min_version)
        # A replica sends an older position only after etcd was restored from a backup.
        self.watcher.min_pod_version = min(known, checkpoint.position.version)
        self._checkpoint = checkpoint
        self.reporter.postpone(checkpoint.postpone_reports)
        self.channel.note_received(checkpoint)
        self._loop.trigger()

    async def _patch_in_thread(self, item: Patched, events: list[tuple[Item, Object | None]]) -> None:
        """Apply a large group patch in a thread. This is safe: the group's only writer, the watch, waits."""
        group = await asyncio.to_thread(patched, self.cache.to_be_patched(item.kind, item.patch), item.patch)
        if self.cache.put(item.kind, group):
            events.append((item, group))

    def _take(self, item: Put | Patched | Deleted, events: list[tuple[Item, Object | None]]) -> None:
        if self._change(item):
            name = _name_of(item)
            events.append((item, self.cache.objects(item.kind).get(name)))
            if isinstance(item, Deleted) and item.kind is Kind.NETWORK_POLICY:
                self.reporter.forget((name,))

    def _change(self, item: Put | Patched | Deleted) -> bool:
        if isinstance(item, Put):
            changed = self.cache.put(item.kind, item.value)
        elif isinstance(item, Patched):
            changed = self.cache.patch(item.kind, item.patch)
        else:
            changed = self.cache.remove(item.kind, item.name)
        if changed and item.kind is Kind.EGRESS_GROUP:
            self._egress_changed(_name_of(item))
        return changed

    def on_egress_groups(self, callback: Callable[[], None]) -> None:
        """Register a callback for changes to EgressGroups.

        It runs before the change is persisted, and before the Pod that caused it is allowed to start.
        """
        self._egress_callbacks.append(callback)

    def on_state(self, callback: Callable[[], None]) -> None:
        """Register a callback for each full snapshot, which may come from a new or restarted controller."""
        self._state_callbacks.append(callback)

    def _egress_changed(self, name: str) -> None:
        group = self.cache.egress_groups.get(name)
        if group is None:
            del self.egress_groups[name]
        else:
            self.egress_groups[name] = frozenset((each.namespace, each.name) for each in group.decoded())
        for callback in self._egress_callbacks:
            callback()

    async def _replace(self, snapshot: Snapshot, events: list[tuple[Item, Object | None]]) -> None:
        """Update the cache to match a snapshot. Groups are added before policies, and deleted after them."""
        pace = Pace()
        wanted = {kind: {name for held, name in snapshot.puts if held is kind} for kind in snapshot.kinds}
        todo: list[Put | Deleted] = [
            put for kind in ORDER for (held, _), put in snapshot.puts.items() if held is kind
        ]
        todo += [
            Deleted(kind, name, b"")
            for kind in reversed(ORDER)
            if kind in snapshot.kinds
            for name in self.cache.objects(kind).keys() - wanted[kind]
        ]
        for event in todo:
            if pace.due():
                if not self.disk.has_state:  # otherwise a restart would take the part for the whole
                    self._write_ahead(events)
                await pace.yield_to_loop()
            self._take(event, events)
        self._write_ahead(events)
        self._synced_kinds |= snapshot.kinds
        if self._synced_kinds >= OF_POLICIES:
            if not self.synced.is_set():
                logger.info(
                    "The controller's state is complete: %d policies, %s",
                    len(self.cache.policies),
                    self._group_counts(),
                )
            self.disk.mark_synced()
            self.synced.set()
            self.readiness.note_synced()
        # This may be another controller, which lacks this Node's status reports.
        self.reporter.reset()
        for callback in self._state_callbacks:
            callback()
        self.cache.mark((), self.cache.policies)
        self.readiness.note_received()
        self._loop.trigger()

    def _write_ahead(self, events: list[tuple[Item, Object | None]]) -> None:
        if events:
            self.disk.record(events)
            self._disk_loop.trigger()
            events.clear()
            self.readiness.note_received()
            self._loop.trigger()

    def _on_interface(self, change: InterfaceChange) -> None:
        for interface in (change.old, change.new):
            if interface is not None:
                self.cache.mark_pod(*interface.key)
        self.readiness.note_received()
        self._loop.trigger()

    def learn(self, name: str, addresses: Mapping[IPAddress, float], version: int = 0) -> None:
        """Record a DNS response for the Pods of all Namespaces: addresses with their TTLs in seconds."""
        self.note_names(self.names.learn(name, addresses, version))

    def note_names(self, concerned: set[str]) -> None:
        """Reconcile these rules and persist the FQDN cache, because their addresses have changed."""
        if concerned:
            self._save_names()
            self.cache.mark(filter(self.cache.rule, concerned), ())
            self.readiness.note_name_change()
            self._loop.trigger()

    def reconsider(self) -> None:
        """Recompute the status of all policies, after rule errors have changed between commits."""
        self.cache.mark((), self.cache.policies)
        self._loop.trigger()

    def _on_connection(self, connected: bool) -> None:
        self.readiness.note_connection(connected)
        if not self.watcher.is_open:  # a controller that was only silent continues on the same WebSocket
            self.channel.note_disconnected()

    def _wants_report(self, policy: str) -> bool:
        """Return whether to report this policy's status. Upstream accepts reports only for Antrea
        policies.
        """
        if self.watcher.multiplexed:
            return True
        known = self.cache.policies.get(policy)
        return known is not None and known.reference.type in (
            "AntreaClusterNetworkPolicy",
            "AntreaNetworkPolicy",
        )

    # --- tasks ---

    async def _reconcile(self) -> float | None:
        backlog, rounds = self.cache.backlog, self._open_rounds
        if self._retry_at is not None and time.monotonic() >= self._retry_at:
            self._retry_at = None
            self.reconciler.retry()
        rounds.append((self.readiness.received, backlog.added))
        checkpoint = self._checkpoint
        self._uncommitted |= self._reassigned
        self._reassigned.clear()
        if self.cache.has_dirty:
            outcome = await self.reconciler.run_once()
            self.rounds += 1
            async for realization in paced(outcome.realized):
                if realization.policy in self.cache.policies:  # unless deleted meanwhile
                    self.reporter.put((realization,))
            self.reconciler.forget_unused_groups()
            logger.log(
                log.V(2), "Reconciled policies: set %d rules and deleted %d", outcome.set, outcome.deleted
            )
        if self._uncommitted:
            addresses, self._uncommitted = self._uncommitted, set()
            for listener in self.reassignment_listeners:
                listener(addresses)
        if checkpoint is not None:  # policies in the backlog will use the current groups
            self.channel.note_realized(checkpoint)
        while rounds and backlog.has_released(rounds[0][1]):
            self.readiness.note_realized(rounds.popleft()[0])
        if backlog:
            self._loop.trigger()
        if not self.reconciler.needs_retry:
            self._retry_backoff.reset()
        elif self._retry_at is None:
            self._retry_at = time.monotonic() + self._retry_backoff.next()
        return None if self._retry_at is None else self._retry_at - time.monotonic()

    async def _flush(self) -> None:
        try:
            await self.disk.flush()
            if self._names_changed:
                self._names_changed = False
                await self._name_file.save_scoped(self.cache.namespace_names)
        except Exception:
            self._names_changed = True
            raise

    async def _close(self) -> None:
        if self.disk.has_unflushed:
            await self.disk.flush()
        self.disk.close()
        self._name_file.close()
        if self.cache.namespace_names:
            await self._name_file.save_scoped(self.cache.namespace_names, for_rollback=True)

    # --- metrics ---

    @property
    def connected(self) -> bool:
        return self.watcher.connected

    def rule_count(self, direction: Direction) -> int:
        return sum(1 for rule in self.cache.rules() if rule.direction is direction)

    def _group_counts(self) -> str:
        return (
            f"{len(self.cache.address_groups)} address groups and "
            f"{len(self.cache.applied_to_groups)} applied-to groups"
        )


def _name_of(item: Put | Patched | Deleted) -> str:
    if isinstance(item, Put):
        return item.value.name
    return item.patch.name if isinstance(item, Patched) else item.name

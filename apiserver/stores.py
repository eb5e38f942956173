"""Versioned in-memory stores that notify watchers of changes.

``Stores`` holds all stores of a process under one version counter. ``publish`` gives each change a version,
records it in the table and history, and offers it to matching watchers. It runs synchronously on the event
loop, so each call is atomic and each snapshot is exact for its version. A longer batch is published in parts
inside ``with stores.batch()``; requests await ``whole`` before reading.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager

from apis.controlplane.holds import CHECKPOINT
from apis.record import Change, Record
from apiserver.errors import expired
from apiserver.responses.framecache import SharedFrames
from apiserver.responses.incremental import EncodingRunner
from apiserver.storage.objects import Stored as Stored
from apiserver.storage.resourceversions import Versions
from apiserver.storage.selection import Selection
from apiserver.watch.broadcast import WatcherGroup, WatcherGroups
from apiserver.watch.history import Entry, History
from apiserver.watch.snapshot import Snapshot
from apiserver.watch.watcher import Marker, Watcher
from compat.deprecation import warn_renamed
from runtime.pace import WatchScheduler, in_parts, sorted_in_parts

Key = tuple[str, str]

Follower = Watcher | WatcherGroup
"""A subscriber to changes: one watch, or a group of identical, up-to-date watches."""


class _Store:
    """One resource's objects and watchers. Node-scoped watchers are indexed by node."""

    __slots__ = ("_edits", "_order", "_order_at", "by_node", "spanned", "table", "unscoped")

    def __init__(self) -> None:
        self.table: dict[Key, Stored] = {}
        self.unscoped: set[Follower] = set()
        self.by_node: dict[str, set[Follower]] = {}
        self.spanned: dict[str, set[Key]] = {}  # node → the objects in whose span it is
        self._order: list[Key] = []
        self._edits = self._order_at = 0  # key additions and removals: now, and at the last sort

    def put(self, key: Key, stored: Stored, before: frozenset[str] | None) -> None:
        if key not in self.table:
            self._edits += 1
        self.table[key] = stored
        after = stored.record.span
        if after is not before:
            self._respan(key, before or frozenset(), after or frozenset())

    def remove(self, key: Key, before: frozenset[str] | None) -> None:
        del self.table[key]
        self._edits += 1
        if before:
            self._respan(key, before, frozenset())

    def _respan(self, key: Key, before: frozenset[str], after: frozenset[str]) -> None:
        for node in after - before if before else after:
            if node in self.spanned:
                self.spanned[node].add(key)
            else:
                self.spanned[node] = {key}
        for node in before - after:
            keys = self.spanned[node]
            keys.discard(key)
            if not keys:
                del self.spanned[node]

    def sorted_parts(self) -> Iterator[list[tuple[Key, Stored]]]:
        return self._sorted(self.table.copy(), self._edits)

    def _sorted(self, table: dict[Key, Stored], edits: int) -> Iterator[list[tuple[Key, Stored]]]:
        """Yield the table in sorted parts, reusing the last order unless keys were added or removed."""
        order: list[Key] = []
        for part in in_parts(self._order) if self._order_at == edits else sorted_in_parts(table):
            order += part
            yield [(key, table[key]) for key in part]
        self._order, self._order_at = order, edits

    def candidates(self, selection: Selection) -> list[Stored]:
        """Return a superset of the selected objects, using only the node index."""
        if selection.node:
            table = self.table
            return [table[key] for key in self.spanned.get(selection.node, ())]
        return list(self.table.values())

    def followers(self) -> Iterator[Follower]:
        yield from self.unscoped
        for followers in self.by_node.values():
            yield from followers

    def watchers(self) -> Iterator[Watcher]:
        for follower in self.followers():
            if isinstance(follower, WatcherGroup):
                yield from follower.members
            else:
                yield follower


class Stores:
    """All stores of a process. ``history_entries`` and ``history_bytes`` bound the ring of changes."""

    def __init__(
        self,
        versions: Versions | None = None,
        history_entries: int = 8192,
        history_bytes: int = 64 * 1024 * 1024,
    ) -> None:
        self.versions = versions or Versions()
        self.history = History(self.versions.current, history_entries, history_bytes)
        self._stores: dict[str, _Store] = {}
        self.turns = WatchScheduler()  # schedules the watch streams
        self.audiences = WatcherGroups(self, self.turns)
        self.frames = SharedFrames()
        self.makers = EncodingRunner(self.turns)
        self._whole = asyncio.Event()
        self._whole.set()
        self._marked: dict[str, set[Follower]] = {}  # the multiplexed watches by node
        self._notified: set[str] = set()  # see `take_notified_nodes`
        self._deferred: set[Callable[[], None]] = set()  # see `defer`

    # --- the writers' side ---

    def add(self, name: str) -> None:
        """Create a store unless it exists."""
        self._stores.setdefault(name, _Store())

    def drop(self, name: str) -> None:
        """Removes a store with its objects and ends its watches (a custom resource that is gone)."""
        store = self._stores.pop(name, None)
        if store is None:
            return
        for follower in list(store.followers()):
            members = list(follower.members) if isinstance(follower, WatcherGroup) else [follower]
            for watcher in members:
                if isinstance(follower, WatcherGroup):  # the group would miss a recreated resource
                    follower.leave(watcher)
                self.unwatch(watcher)
                watcher.close("the resource is no longer served")

    def restore(self, name: str, record: Record, version: int) -> None:
        """Load a saved object with its original version. Call this before any watch starts."""
        store = self._stores.setdefault(name, _Store())
        store.put((record.namespace, record.name), Stored(record, version), None)

    def publish(self, changes: Iterable[Change]) -> int:
        """Apply changes in order, each with its own version, and return the last version.

        The old state comes from the table, not the change: updating a missing key adds it, and deleting one
        does nothing.
        """
        for change in changes:
            store = self._stores.get(change.resource)
            if store is None:
                store = self._stores[change.resource] = _Store()
            key = change.key
            previous = store.table.get(key)
            if previous is None and change.new is None:
                continue
            version = self.versions.next()
            old = previous.record if previous is not None else None
            old_version = previous.version if previous is not None else 0
            delta = change.delta if previous is not None and change.new is not None else None
            span = old.span if old is not None else None
            if change.new is None:
                store.remove(key, span)
            else:
                store.put(key, Stored(change.new, version), span)
            entry = Entry(self.history, version, change.resource, key, old, old_version, change.new, delta)
            self.history.append(entry)
            for follower in store.unscoped:
                follower.offer(entry)
            if store.by_node:
                self._offer_to_nodes(store, entry)
        return self.versions.current

    def _offer_to_nodes(self, store: _Store, entry: Entry) -> None:
        before = (entry.old.span if entry.old is not None else None) or frozenset()
        after = (entry.new.span if entry.new is not None else None) or frozenset()
        changed = entry.delta.nodes if entry.delta is not None else None
        if changed is not None:  # of the nodes that stay in the span, notify only these
            span = changed if before is after else (before ^ after) | changed
        else:
            span = before if before is after else before | after
        by_node = store.by_node
        if len(span) < len(by_node):
            nodes = [node for node in span if node in by_node]
        else:
            nodes = [node for node in by_node if node in span]
        if not self._whole.is_set():
            self._notified.update(nodes)
        for node in nodes:
            for follower in by_node[node]:
                follower.offer(entry)

    @contextmanager
    def batch(self) -> Iterator[None]:
        """Make several ``publish`` calls appear atomic to new lists and watches."""
        self._whole.clear()
        try:
            yield
        finally:
            self._whole.set()
            while self._deferred:
                self._deferred.pop()()

    def defer(self, call: Callable[[], None]) -> bool:
        """Schedule a call for the end of the current batch. Return False if there is no batch."""
        if self._whole.is_set():
            return False
        self._deferred.add(call)
        return True

    async def whole(self) -> None:
        """Wait until no batch of changes is partly published, so that reads are consistent."""
        while not self._whole.is_set():
            await self._whole.wait()

    async def turn(self) -> None:
        """Wait until the scheduler admits a new watch and no batch of changes is partly published."""
        await self.turns.begin()
        await self.whole()

    def mark(self, node: str, namespace: str, name: str, uid: str) -> None:
        """Notify the node's multiplexed watches that all changes caused by this Pod are published."""
        if node in self._marked:
            marker = Marker(namespace, name, uid)
            for follower in self._marked[node]:
                follower.offer_marker(marker)

    def take_notified_nodes(self) -> set[str]:
        """Return the nodes whose watches were offered a change inside a `batch` since the last call."""
        nodes, self._notified = self._notified, set()
        return nodes

    def checkpoint(self, node: str, frame: bytes) -> bool:
        """Send a frame to the node's watches that requested checkpoints. Return whether there are any."""
        sent = False
        for follower in self._marked.get(node, ()):
            if follower.interest.checkpoints:
                follower.queue((CHECKPOINT, frame))
                sent = True
        return sent

    def checkpointed_nodes(self) -> list[str]:
        return [
            node for node, some in self._marked.items() if any(each.interest.checkpoints for each in some)
        ]

    def spanned_nodes(self, name: str) -> frozenset[str]:
        """Return the nodes that are in the span of any of a store's objects."""
        return frozenset(self._stores[name].spanned if name in self._stores else ())

    def bookmark(self) -> None:
        """Offers the current version to the watches that asked for bookmarks; called about once a minute."""
        for follower in {follower for store in self._stores.values() for follower in store.followers()}:
            if follower.interest.bookmarks:
                follower.offer_bookmark(self.versions.current)

    def remind(self, node: str) -> None:
        """Send a heartbeat bookmark to the node's multiplexed watches."""
        for follower in self._marked.get(node, ()):
            follower.offer_bookmark(self.versions.current)

    # --- the readers' side ---

    @property
    def version(self) -> int:
        return self.versions.current

    def names(self) -> list[str]:
        return list(self._stores)

    def keys(self, store: str) -> list[Key]:
        return list(self._stores[store].table)

    def get(self, name: str, key: Key) -> Stored | None:
        store = self._stores.get(name)
        return store.table.get(key) if store is not None else None

    def items(self, name: str, selection: Selection | None = None) -> list[tuple[Key, Stored]]:
        """The present objects, in no particular order."""
        store = self._stores.get(name)
        if store is None:
            return []
        if selection is None or selection.everything:
            return list(store.table.items())
        wants = selection.wants
        if selection.name and selection.namespace is not None:
            stored = store.table.get((selection.namespace, selection.name))
            return (
                [((selection.namespace, selection.name), stored)] if stored and wants(stored.record) else []
            )
        if selection.node:
            found = [(key, store.table[key]) for key in store.spanned.get(selection.node, ())]
            return [item for item in found if wants(item[1].record)]
        return [item for item in store.table.items() if wants(item[1].record)]

    def sorted_parts(self, name: str) -> Iterator[list[tuple[Key, Stored]]]:
        """Yield the current objects in small, possibly empty batches, sorted by namespace and name."""
        store = self._stores.get(name)
        return store.sorted_parts() if store is not None else iter(())

    def count(self, name: str) -> int:
        store = self._stores.get(name)
        return len(store.table) if store is not None else 0

    def parts_at(self, name: str, version: int) -> Iterator[list[tuple[Key, Stored]]]:
        """Return the objects as of a resource version, in sorted batches. Raises Expired if it is too old."""
        if version != self.version:
            self.check_known(version)
        # A key's oldest change after that version holds its state at that version.
        changed = {entry.key: entry for entry in self.history.backwards(version) if entry.resource == name}
        parts = self.sorted_parts(name)
        return _rolled_back(parts, changed) if changed else parts

    def sorted_items(self, name: str) -> list[tuple[Key, Stored]]:
        warn_renamed("Stores.sorted_items", "Stores.sorted_parts")
        return [item for part in self.sorted_parts(name) for item in part]

    def items_at(self, name: str, version: int, selection: Selection) -> list[tuple[Key, Stored]]:
        warn_renamed("Stores.items_at", "Stores.parts_at")
        parts = self.parts_at(name, version)
        return [item for part in parts for item in part if selection.wants(item[1].record)]

    def check_known(self, version: int) -> None:
        """Raises Expired (410) unless everything after ``version`` is still in the history."""
        if self.versions.owns(version) and version >= self.history.floor:
            return
        raise expired(f"too old resource version: {version} ({self.history.floor})")

    def watch(
        self, names: Iterable[str], selection: Selection, since: int | None, watcher: Watcher
    ) -> Snapshot:
        """Registers ``watcher`` and returns the initial state as (store, object), store by store.

        ``since`` None: the full state, and live changes after it. Otherwise no initial state, and every
        change after that version; raises Expired when it is not known.
        """
        names = list(names)
        if since is not None:
            self.check_known(since)
        watcher.turns, watcher.names = self.turns, tuple(names)
        parts: list[tuple[str, list[Stored]]] = []
        for name in names:
            store = self._stores.setdefault(name, _Store())
            if since is None:
                parts.append((name, store.candidates(selection)))
        self.register(watcher)
        if since is not None:
            wanted = set(names)
            for entry in self.history.since(since):
                if entry.resource in wanted:
                    watcher.offer(entry)
        # The node index is exact, so a node-only selection needs no filtering. Cluster-scoped selections have
        # the namespace "".
        is_exact = bool(selection.node) and selection in (
            Selection(node=selection.node),
            Selection(namespace="", node=selection.node),
        )
        return Snapshot(parts, None if is_exact or selection.everything else selection)

    def unwatch(self, watcher: Watcher) -> None:
        """Unregister a watcher that is not in a WatcherGroup."""
        self.unregister(watcher)

    def register(self, follower: Follower) -> None:
        """Subscribe a watcher or group to future changes."""
        interest = follower.interest
        node = interest.selection.node
        for name in follower.names:
            store = self._stores.get(name)
            if store is None:
                continue  # no longer served
            if node:
                store.by_node.setdefault(node, set()).add(follower)
            else:
                store.unscoped.add(follower)
        if interest.markers:
            self._marked.setdefault(node, set()).add(follower)

    def unregister(self, follower: Follower) -> None:
        interest = follower.interest
        node = interest.selection.node
        for name in follower.names:
            store = self._stores.get(name)
            if store is None:
                continue
            if node:
                _discard(store.by_node, node, follower)
            else:
                store.unscoped.discard(follower)
        if interest.markers:
            _discard(self._marked, node, follower)

    def watching_nodes(self) -> set[str]:
        return set[str]().union(*(store.by_node for store in self._stores.values()))

    def all_watchers(self) -> set[Watcher]:
        return {watcher for store in self._stores.values() for watcher in store.watchers()}

    def close(self) -> None:
        """Ends every watch: the process is going down."""
        for watcher in self.all_watchers():
            watcher.close("the server is shutting down")


def _discard(followers: dict[str, set[Follower]], node: str, follower: Follower) -> None:
    of_node = followers.get(node)
    if of_node is not None:
        of_node.discard(follower)
        if not of_node:
            del followers[node]


def _rolled_back(
    parts: Iterator[list[tuple[Key, Stored]]], changed: dict[Key, Entry]
) -> Iterator[list[tuple[Key, Stored]]]:
    """Yield the sorted batches of objects with the given changes undone."""
    before: list[tuple[Key, Stored]] = []
    for keys in sorted_in_parts(changed):
        entries = [changed[key] for key in keys]
        before += [(each.key, Stored(each.old, each.old_version)) for each in entries if each.old is not None]
        yield []
    for part in parts:
        due = bisect_right(before, part[-1][0], key=_key_of) if part else 0
        yield sorted([item for item in part if item[0] not in changed] + before[:due], key=_key_of)
        del before[:due]
    yield before


def _key_of(item: tuple[Key, Stored]) -> Key:
    return item[0]

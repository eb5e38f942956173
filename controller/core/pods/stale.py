"""Remember on which Nodes an address may still be in the groups of an earlier Pod."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

import msgspec

from controller.core.pods.progress import Progress
from runtime.pace import paced

MAX_ADDRESSES: Final = 200_000  # beyond this, every address counts as stale on the Nodes that are behind


class Removal(msgspec.Struct, gc=False):
    """An address has left a group that the ``nodes`` have. ``home`` is the Node of a Pod that has ended."""

    version: int
    nodes: frozenset[str]
    home: str = ""


class StaleAddresses:
    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._removals: dict[bytes, dict[str, Removal]] = {}  # by address and group
        self._unknown = Removal(0, frozenset())  # stands for all removals that this replica has not seen
        self._witness: frozenset[str] = frozenset()  # one of its Nodes

    def add(self, address: bytes, group: str, removal: Removal) -> None:
        groups = self._removals.setdefault(address, {})
        if (earlier := groups.get(group)) is not None and earlier.nodes is not removal.nodes:
            removal.nodes = removal.nodes.union(self._behind(earlier))
        groups[group] = removal

    def assume_all(self, version: int, nodes: Iterable[str]) -> None:
        """Treat every address as stale on these Nodes until they have acknowledged the version."""
        self._unknown = Removal(max(version, self._unknown.version), self._unknown.nodes.union(nodes))

    def clear(self) -> None:
        self._removals, self._unknown = {}, Removal(0, frozenset())

    def has_unknown_nodes(self) -> bool:
        """Return whether `unknown_nodes` has any. While one Node stays behind, no other is looked at."""
        if not self._behind(Removal(self._unknown.version, self._witness & self._unknown.nodes)):
            self._witness = frozenset(islice(self.unknown_nodes(), 1))
        return bool(self._witness)

    def unknown_nodes(self) -> frozenset[str]:
        """Return the Nodes on which any address may be stale."""
        self._unknown.nodes = self._behind(self._unknown)
        return self._unknown.nodes

    def groups(self, address: bytes) -> Iterator[tuple[str, frozenset[str]]]:
        """Yield each group that the address has left, with the Nodes that have not acknowledged that."""
        for group, removal in self._removals.get(address, {}).items():
            removal.nodes = self._behind(removal)
            if removal.nodes:
                yield group, removal.nodes

    async def prune(self, nodes: frozenset[str]) -> None:
        """Forget the acknowledged removals. ``nodes`` are all that have address groups."""
        self._unknown.nodes &= nodes
        behind: dict[str, int] = {}  # the versions up to which the Nodes have no stale addresses
        stuck: set[str] = set()
        async for node in paced(nodes):
            if (position := self._progress.position(node)) is not None:
                behind[node] = position.settled
                stuck.update(position.stuck)
        slowest_first = sorted(behind, key=behind.__getitem__)

        def is_pending(removal: Removal) -> bool:
            if removal.home in stuck:
                return True
            late = bisect_left(slowest_first, removal.version, key=behind.__getitem__)
            if late < len(removal.nodes):
                return not removal.nodes.isdisjoint(islice(slowest_first, late))
            return any(node in behind and behind[node] < removal.version for node in removal.nodes)

        async for address in paced(list(self._removals)):
            if not any(map(is_pending, self._removals.get(address, {}).values())):
                self._removals.pop(address, None)
        excess = max(0, len(self._removals) - MAX_ADDRESSES)
        async for address in paced(list(islice(self._removals, excess))):
            for removal in self._removals.pop(address, {}).values():
                self.assume_all(removal.version, self._behind(removal))

    def _behind(self, removal: Removal) -> frozenset[str]:
        return self._progress.behind(
            removal.nodes,
            lambda position: position.settled < removal.version or removal.home in position.stuck,
        )

"""What each Node's agent has acknowledged and claimed. All replicas share this."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Generic, TypeVar

import msgspec

from apis.controlplane.holds import Acknowledgement, Claim, Position
from controller.core.replicas.replication import Key, ReportReplicator

T = TypeVar("T")

_NOTHING = Position()


class NodeTopic(Generic[T]):
    """A replicated table with one value of the type ``kind`` for each Node."""

    def __init__(self, exchange: ReportReplicator, name: str, kind: Any) -> None:
        self.values: dict[str, T] = {}
        self.listeners: list[Callable[[str], None]] = []
        self._stamps: dict[str, int] = {}
        self._exchange, self._name, self._kind = exchange, name, kind
        exchange.topics[name] = self

    def put(self, node: str, value: T) -> None:
        self._store(node, self._exchange.stamp(), value)
        self._exchange.replicate(self._name, ("", node))

    def forget(self, node: str) -> None:
        self.values.pop(node, None)
        self._stamps.pop(node, None)

    def _store(self, node: str, stamp: int, value: T) -> None:
        self.values[node], self._stamps[node] = value, stamp
        for listener in self.listeners:
            listener(node)

    def keys(self) -> Iterable[Key]:
        return [("", node) for node in self.values]

    def word(self, key: Key) -> tuple[int, Any] | None:
        node = key[1]
        return (self._stamps[node], self.values[node]) if node in self.values else None

    def learn(self, key: Key, stamp: int, value: Any) -> bool:
        if stamp <= self._stamps.get(key[1], 0):
            return False
        self._store(key[1], stamp, msgspec.convert(value, self._kind))
        return True


class Progress:
    def __init__(self, exchange: ReportReplicator) -> None:
        self._exchange = exchange
        # None stands for an older or upstream agent, which does not acknowledge.
        self.acknowledged = NodeTopic[Acknowledgement | None](
            exchange, "acknowledged", Acknowledgement | None
        )
        self.held = NodeTopic[tuple[Claim, ...]](exchange, "held", tuple[Claim, ...])
        self.connected: set[str] = set()  # the Nodes that acknowledge to this replica
        # An index of ``acknowledged``.
        self._positions: dict[str, Position | None] = {}
        self._nodes_at: dict[Position | None, set[str]] = {}
        self.acknowledged.listeners.append(self._index)

    def position(self, node: str) -> Position | None:
        """Return the position that a Node enforces, or None if no acknowledgement can be expected from it."""
        if self._exchange.older_peers and node not in self.connected:
            return None  # its agent may use the older replica
        if node not in self.acknowledged.values:
            return _NOTHING
        found = self.acknowledged.values[node]
        return None if found is None else found.position

    def is_late(self, node: str, version: int) -> bool:
        position = self.position(node)
        return position is not None and position.version < version

    def late(self, nodes: frozenset[str], version: int) -> frozenset[str]:
        return self.behind(nodes, lambda position: position.version < version)

    def behind(self, nodes: frozenset[str], is_behind: Callable[[Position], bool]) -> frozenset[str]:
        """Return the Nodes that have such a position.

        This runs for each Pod. A group may span all Nodes, but then they share few positions.
        """
        if len(nodes) <= len(self._nodes_at) or self._exchange.older_peers or not is_behind(_NOTHING):
            return frozenset(node for node in nodes if (at := self.position(node)) and is_behind(at))
        current = [some for at, some in self._nodes_at.items() if at is None or not is_behind(at)]
        return nodes.difference(*current) if current else nodes

    def forget(self, node: str) -> None:
        self.acknowledged.forget(node)
        self.held.forget(node)
        self._index(node)

    def _index(self, node: str) -> None:
        if node in self._positions:
            previous = self._positions.pop(node)
            others = self._nodes_at[previous]
            others.remove(node)
            if not others:
                del self._nodes_at[previous]
        if node in self.acknowledged.values:
            last = self.acknowledged.values[node]
            position = self._positions[node] = None if last is None else last.position
            self._nodes_at.setdefault(position, set()).add(node)

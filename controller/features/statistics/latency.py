"""Keep each Node's latest NodeLatencyStats, and replicate them."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any, Final

import msgspec

from apiserver.resources import Object
from controller.core.replicas.replication import Key, ReportReplicator

MOST_NODES: Final = 100_000
TOMBSTONE_SECONDS: Final = 3600  # how long a deletion overrides reports that arrive late


class Latest:
    """The last report of each Node, or None where it was deleted.

    Reports are stored as JSON: their total size grows with the square of the number of Nodes.
    """

    def __init__(self, exchange: ReportReplicator, topic: str) -> None:
        self._exchange = exchange
        self._topic = topic
        self._reports: dict[str, tuple[int, msgspec.Raw | None]] = {}
        self._deleted_nodes: set[str] = set()

    def get(self, node: str) -> Object | None:
        report = self._reports.get(node, (0, None))[1]
        return None if report is None else msgspec.json.decode(report, type=Object)

    def __iter__(self) -> Iterator[Object]:
        """Yield the reports by Node name, decoding one at a time."""
        return (report for report in map(self.get, sorted(self._reports)) if report is not None)

    def all(self) -> list[Object]:
        return list(self)

    @property
    def is_full(self) -> bool:
        return len(self._reports) > MOST_NODES

    def put(self, node: str, report: Object | None) -> None:
        """Store a report, unless its Node has been deleted."""
        if node not in self._deleted_nodes:
            self._reports[node] = (self._exchange.stamp(), _encode(report))
            self._exchange.replicate(self._topic, (node, ""))

    def node_changed(self, key: Key, node: object | None) -> None:
        """Record a Node's update, or its deletion (None). Every replica watches Nodes itself."""
        name = key[1]
        if node is not None:
            self._deleted_nodes.discard(name)
        elif self._reports:
            self._expire_tombstones()
            self.put(name, None)
            self._deleted_nodes.add(name)

    def _expire_tombstones(self) -> None:
        oldest = (time.time() - TOMBSTONE_SECONDS) * 1e6
        for name in [
            name for name, (stamp, report) in self._reports.items() if report is None and stamp < oldest
        ]:
            del self._reports[name]
            self._deleted_nodes.discard(name)

    def keys(self) -> list[Key]:
        return [(node, "") for node in self._reports]

    def word(self, key: Key) -> tuple[int, Any] | None:
        return self._reports.get(key[0])

    def learn(self, key: Key, stamp: int, value: Any) -> bool | None:
        if self._reports.get(key[0], (0, None))[0] >= stamp:
            return False
        if value is not None and key[0] in self._deleted_nodes:
            return None  # the peer may already have seen a new Node of that name
        self._reports[key[0]] = (stamp, _encode(msgspec.convert(value, Object | None)))
        return True


def _encode(report: Object | None) -> msgspec.Raw | None:
    return None if report is None else msgspec.Raw(msgspec.json.encode(report))

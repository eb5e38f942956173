"""Replicas that count the reports on one policy, and the streams between them, moved by hand."""

from __future__ import annotations

from collections import deque

import msgspec

from apis.controlplane.records import PolicyRecord
from apis.record import Change
from controller.core.replicas.replication import Key, ReplicatedEntry, ReportReplicator
from controller.core.status.realization import REALIZED, Realization

POLICY = "the-uid"


class Counter:
    def __init__(self, generation: int, span: frozenset[str]) -> None:
        self.history = [(generation, span)]  # what its agents are told
        self.exchange = ReportReplicator()
        self.realization = Realization(self.exchange, lambda policy, node: node in self.history[-1][1])
        self.exchange.topics[REALIZED] = self.realization

    def _record(self) -> PolicyRecord:
        return PolicyRecord(POLICY, *self.history[-1], b"", 0)

    def compute(self, generation: int, span: frozenset[str]) -> None:
        if (generation, span) != self.history[-1]:
            old = self._record()
            self.history.append((generation, span))
            self.realization.published([Change("networkpolicies", old, self._record())])

    def delete(self) -> None:
        self.realization.published([Change("networkpolicies", self._record(), None)])

    def report(self, node: str, generation: int, failure: str = "") -> None:
        self.realization.note(POLICY, node, generation, bool(failure), failure)

    def counts(self) -> tuple[int, ...]:
        """Desired, current, failed."""
        generation, span = self.history[-1]
        return msgspec.structs.astuple(self.realization.summary(POLICY, span, generation))

    def follow(self, source: Counter) -> Link:
        return Link(source, self)


class Link:
    """As Exchange.serve and Peers: a word is read when it is sent, and arrives later."""

    def __init__(self, source: Counter, follower: Counter) -> None:
        self.source = source
        self.follower = follower
        self._keys: list[Key] = []
        self._lines: deque[bytes] = deque()
        source.exchange.listeners.append(self._keys.append)
        self.again()

    def again(self) -> None:
        """The stream breaks, and begins anew."""
        self._lines.clear()
        self._keys[:] = self.source.realization.keys()

    def send(self) -> None:
        words = [(key, self.source.realization.word(key)) for key in self._keys]
        self._keys.clear()
        self._lines.append(
            msgspec.json.encode([ReplicatedEntry(REALIZED, key, *word) for key, word in words if word])
        )

    def receive(self) -> None:
        if self._lines:
            self.follower.exchange.learn(
                msgspec.json.decode(self._lines.popleft(), type=list[ReplicatedEntry])
            )
        self.follower.exchange.try_again()

    def flush(self) -> None:
        self.send()
        while self._lines:
            self.receive()

    @property
    def busy(self) -> bool:
        return bool(self._keys or self._lines)

"""Which nodes have put which generation of a policy into force: what agents report, kept in memory.

Kinds with a status subresource get it written there (``outcomes``); Kubernetes' NetworkPolicy has none, so
its realization is read at ``networkpolicies/NAME/status`` of controlplane.antrea.io. Each replica knows what
agents have told the others.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from apis.record import Change
from controller.replicas.exchange import Exchange, Key

REALIZED: Final = "realized"


class NodeReport(msgspec.Struct, frozen=True):
    """One node's word on one policy."""

    generation: int
    failed: bool
    message: str
    stamp: int = 0  # see controller.replicas.exchange


class Summary(msgspec.Struct, frozen=True):
    """A policy's realization: how many of the nodes in its span have the given generation in force."""

    desired: int
    current: int
    failed: int

    @property
    def phase(self) -> str:
        """Upstream's word for it (Antrea v2.7, policy status)."""
        if self.current == self.desired:
            return "Realized"
        return "Failed" if self.current + self.failed == self.desired else "Realizing"


class Realization:
    """Reports by policy and node. ``published`` follows the store, so that what is gone is forgotten.
    ``concerns`` says whether there is a policy that the node has to put into force."""

    def __init__(
        self,
        exchange: Exchange | None = None,
        concerns: Callable[[str, str], bool] = lambda policy, node: True,
    ) -> None:
        self._exchange = exchange or Exchange()
        self._concerns = concerns
        self._reports: dict[str, dict[str, NodeReport]] = {}
        self.reported: Callable[[str], None] = lambda policy: None  # called after each report

    def report(self, policy: str, nodes: Iterable[Mapping[str, Any]]) -> None:
        """What is in a NetworkPolicyStatus."""
        for node in nodes:
            self.note(
                policy,
                node.get("nodeName", ""),
                int(node.get("generation", 0)),
                bool(node.get("realizationFailure", False)),
                str(node.get("message", "")),
            )

    def note(self, policy: str, node: str, generation: int, failed: bool, message: str) -> None:
        if not node:
            return
        report = NodeReport(generation, failed, message, self._exchange.stamp())
        self._reports.setdefault(policy, {})[node] = report
        self._exchange.tell(REALIZED, (policy, node))
        self.reported(policy)

    def published(self, changes: Iterable[Change]) -> None:
        """Forget policies that are gone, and nodes that have left a policy's span."""
        for change in changes:
            if change.resource != "networkpolicies" or change.old is None:
                continue
            reports = self._reports.get(change.old.name)
            if reports is None:
                continue
            if change.new is None:
                del self._reports[change.old.name]
            elif change.old.span != change.new.span:
                span = change.new.span or frozenset()
                for node in [node for node in reports if node not in span]:
                    del reports[node]

    # --- between replicas (controller.replicas.exchange.Topic) ---

    def keys(self) -> Iterator[Key]:
        for policy in list(self._reports):
            yield from [(policy, node) for node in self._reports.get(policy, ())]

    def word(self, key: Key) -> tuple[int, Any] | None:
        report = self._reports.get(key[0], {}).get(key[1])
        return None if report is None else (report.stamp, [report.generation, report.failed, report.message])

    def learn(self, key: Key, stamp: int, value: Any) -> bool | None:
        policy, node = key
        if not self._concerns(policy, node):
            return None
        known = self._reports.setdefault(policy, {})
        if node in known and known[node].stamp >= stamp:
            return False
        generation, failed, message = msgspec.convert(value, tuple[int, bool, str])
        known[node] = NodeReport(generation, failed, message, stamp)
        self.reported(policy)
        return True

    # --- what is told ---

    def of(self, policy: str) -> Mapping[str, NodeReport]:
        return self._reports.get(policy, {})

    def summary(self, policy: str, span: frozenset[str], generation: int) -> Summary:
        reports = self._reports.get(policy, {})
        current = failed = 0
        for node in span:
            report = reports.get(node)
            if report is not None and report.generation == generation:
                failed += report.failed
                current += not report.failed
        return Summary(len(span), current, failed)

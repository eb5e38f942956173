"""Track in memory which Nodes have realized which generation of each policy. Reports are replicated.

``outcomes`` writes the result to the policy's status. Kubernetes NetworkPolicies have none, so theirs is
served at ``networkpolicies/NAME/status`` of controlplane.antrea.io.

A Node that leaves a policy's span and returns must report again. Batching may hide that gap on some replicas,
so only the agent's own replica knows whether the agent saw it. That replica withdraws the report. The others
set it aside, and count it again unless it was withdrawn.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from apis.record import Change
from controller.core.replicas.replication import Key, ReportReplicator

REALIZED: Final = "realized"
MOST_ASIDE = 20_000  # reports of nodes that have left a span
_WITHDRAWN: Final = (0, False, "has left the span")  # older versions read it as a report for generation 0


class NodeReport(msgspec.Struct, frozen=True, gc=False):
    """One Node's realization report for one policy."""

    generation: int
    failed: bool
    message: str
    stamp: int = 0  # see controller.core.replicas.replication
    direct: bool = False  # from the agent, not from another replica

    @property
    def withdrawn(self) -> bool:
        return (self.generation, self.failed, self.message) == _WITHDRAWN


_NONE: Final[Mapping[str, NodeReport]] = {}
_Said = tuple[int, bool, str]  # generation, failed, message


class Summary(msgspec.Struct, frozen=True):
    """The numbers of Nodes that should realize a policy generation, have done so, and have failed."""

    desired: int
    current: int
    failed: int

    @property
    def phase(self) -> str:
        """The policy's status phase, as in Antrea v2.7."""
        if self.current == self.desired:
            return "Realized"
        return "Failed" if self.current + self.failed == self.desired else "Realizing"


class Realization:
    """Stores agents' realization reports by policy and Node.

    ``concerns`` returns whether a Node should enforce a policy.
    """

    def __init__(
        self,
        exchange: ReportReplicator | None = None,
        concerns: Callable[[str, str], bool] = lambda policy, node: True,
    ) -> None:
        self._exchange = exchange or ReportReplicator()
        self._concerns = concerns
        self._reports: dict[str, dict[str, NodeReport]] = {}
        self._aside: dict[str, dict[str, NodeReport]] = {}  # not counted; by policy, the oldest first
        self._aside_count = 0
        self.reported: Callable[[str], None] = lambda policy: None  # called after each report
        self.failed: Callable[[str], None] = lambda policy: None  # and after each that names a failure

    def report(self, policy: str, nodes: Iterable[Mapping[str, Any]]) -> None:
        """Record the per-Node entries of a NetworkPolicyStatus."""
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
        report = NodeReport(generation, failed, message, self._exchange.stamp(), True)
        self._reports.setdefault(policy, {})[node] = report
        self._exchange.replicate(REALIZED, (policy, node))
        self.reported(policy)
        if failed:
            self.failed(policy)

    def published(self, changes: Iterable[Change]) -> None:
        """Update the stored reports for policies that were deleted or now apply to different Nodes."""
        for change in changes:
            if change.resource != "networkpolicies" or change.old is None:
                continue
            policy = change.old.name
            if change.new is None:
                self._reports.pop(policy, None)
                self._aside_count -= len(self._aside.pop(policy, ()))
            elif policy in self._reports and change.old.span != change.new.span:
                self._moved(policy, change.old.span or frozenset(), change.new.span or frozenset())

    def _moved(self, policy: str, before: frozenset[str], span: frozenset[str]) -> None:
        reports = self._reports[policy]
        if aside := self._aside.get(policy):
            for node in span - before:
                if node in aside and node not in reports and not aside[node].withdrawn:
                    reports[node] = aside.pop(node)
                    self._aside_count -= 1
        for node in [node for node in reports if node not in span]:
            report = reports.pop(node)
            if report.direct:
                # Supersede only this report: the agent may have sent a newer one to another replica.
                self._set_aside(policy, node, NodeReport(*_WITHDRAWN, report.stamp + 1))
                self._exchange.stamp()  # the next report is later still
                self._exchange.replicate(REALIZED, (policy, node))
            else:
                self._set_aside(policy, node, report)

    def _set_aside(self, policy: str, node: str, report: NodeReport) -> None:
        aside = self._aside[policy] = self._aside.pop(policy, {})
        self._aside_count += aside.pop(node, None) is None
        aside[node] = report
        while self._aside_count > MOST_ASIDE:
            name, oldest = next(iter(self._aside.items()))
            if oldest:
                del oldest[next(iter(oldest))]
                self._aside_count -= 1
            else:
                del self._aside[name]

    # --- replication.Topic ---

    def keys(self) -> Iterator[Key]:
        for policy in list(self._reports):
            yield from [(policy, node) for node in self._reports.get(policy, ())]

    def word(self, key: Key) -> tuple[int, Any] | None:
        report = self._reports.get(key[0], _NONE).get(key[1]) or self._aside.get(key[0], _NONE).get(key[1])
        return None if report is None else (report.stamp, [report.generation, report.failed, report.message])

    def learn(self, key: Key, stamp: int, value: Any) -> bool | None:
        policy, node = key
        known = self._reports.get(policy, _NONE).get(node) or self._aside.get(policy, _NONE).get(node)
        concerned = self._concerns(policy, node)
        if known is None and not concerned:
            return None
        said: _Said = msgspec.convert(value, _Said)
        withdrawn = said == _WITHDRAWN
        # A withdrawal's timestamp is synthetic and may equal that of the next report.
        if known and (known.stamp > stamp or (known.stamp == stamp and (withdrawn or not known.withdrawn))):
            return False
        reports = self._reports.setdefault(policy, {})
        if concerned and not withdrawn:
            reports[node] = NodeReport(*said, stamp)
        else:
            reports.pop(node, None)
            self._set_aside(policy, node, NodeReport(*said, stamp))
        self.reported(policy)
        if said[1]:
            self.failed(policy)
        return True

    # --- queries ---

    def of(self, policy: str) -> Mapping[str, NodeReport]:
        return self._reports.get(policy, {})

    def summary(
        self, policy: str, span: frozenset[str], generation: int, late: frozenset[str] = frozenset()
    ) -> Summary:
        """Count the reports for a generation. The Nodes in ``late`` do not count as having realized it."""
        reports = self._reports.get(policy, {})
        current = failed = 0
        for node in span:
            report = reports.get(node)
            if report is not None and report.generation == generation:
                failed += report.failed
                current += not (report.failed or node in late)
        return Summary(len(span), current, failed)

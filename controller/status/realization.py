"""Which nodes have put which generation of a policy into force: what agents report, kept in memory.

Kinds with a status subresource get it written there (``outcomes``); Kubernetes' NetworkPolicy has none, so
its realization is read at ``networkpolicies/NAME/status`` of controlplane.antrea.io. Each replica knows what
agents have told the others.

A node that leaves a policy's span and comes back has to report again. But replicas compute at their own pace,
and a batch may hide the gap: only the replica that the agent has reported to knows whether the agent saw it.
That one withdraws the report. The others set it aside, and count it again if it has not been withdrawn.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from apis.record import Change
from controller.replicas.exchange import Exchange, Key

REALIZED: Final = "realized"
MOST_ASIDE = 20_000  # reports of nodes that have left a span
_WITHDRAWN: Final = (0, False, "has left the span")  # earlier versions take it for a report on no generation


class NodeReport(msgspec.Struct, frozen=True, gc=False):
    """One node's word on one policy."""

    generation: int
    failed: bool
    message: str
    stamp: int = 0  # see controller.replicas.exchange
    direct: bool = False  # from the agent, not from another replica

    @property
    def withdrawn(self) -> bool:
        return (self.generation, self.failed, self.message) == _WITHDRAWN


_NONE: Final[Mapping[str, NodeReport]] = {}
_Said = tuple[int, bool, str]  # generation, failed, message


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
        self._aside: dict[str, dict[str, NodeReport]] = {}  # not counted; by policy, the oldest first
        self._aside_count = 0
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
        report = NodeReport(generation, failed, message, self._exchange.stamp(), True)
        self._reports.setdefault(policy, {})[node] = report
        self._exchange.tell(REALIZED, (policy, node))
        self.reported(policy)

    def published(self, changes: Iterable[Change]) -> None:
        """Forget policies that are gone, and follow the spans of the others."""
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
                # Later than this report only: the agent may have made a newer one to another replica.
                self._set_aside(policy, node, NodeReport(*_WITHDRAWN, report.stamp + 1))
                self._exchange.stamp()  # the next report is later still
                self._exchange.tell(REALIZED, (policy, node))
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

    # --- between replicas (controller.replicas.exchange.Topic) ---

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
        # A withdrawal's stamp is made up, and may be that of the next report.
        if known and (known.stamp > stamp or (known.stamp == stamp and (withdrawn or not known.withdrawn))):
            return False
        reports = self._reports.setdefault(policy, {})
        if concerned and not withdrawn:
            reports[node] = NodeReport(*said, stamp)
        else:
            reports.pop(node, None)
            self._set_aside(policy, node, NodeReport(*said, stamp))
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

"""Report whether the evaluated policies are realized on the Node that enforces them."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from apis.controlplane.records import PolicyRecord
from apiserver.resources import Object
from apiserver.stores import Stores
from computation.querying import Source
from computation.reachability import words
from controller.core.api.resources import NETWORK_POLICIES
from controller.core.status.realization import Realization


class Enforcement:
    """``is_overdue`` returns whether a Node's agent is late in acknowledging changes of Pods."""

    def __init__(
        self, stores: Stores, realization: Realization, is_overdue: Callable[[str], bool] = lambda _: False
    ) -> None:
        self._is_overdue = is_overdue
        self._stores = stores
        self._realization = realization

    def on(self, node: str, policies: Iterable[Source]) -> Object:
        """Return the realization state of the policies' current generations on the Node."""
        if not node:
            return {"state": "Unknown", "messages": ["no Node is known that enforces it"]}
        pending, failed = [], []
        for policy in dict.fromkeys(policies):
            stored = self._stores.get(NETWORK_POLICIES.store, ("", policy.uid))
            report = self._realization.of(policy.uid).get(node)
            record = stored.record if stored is not None else None
            generation = record.generation if isinstance(record, PolicyRecord) else 0
            if report is not None and report.failed:
                failed.append(f"{words.policy(policy)}: {report.message or 'the agent could not realize it'}")
            elif report is None or report.generation != generation:
                pending.append(f"{words.policy(policy)}: the agent has not reported its present version yet")
        if not pending and self._is_overdue(node):
            pending.append("the agent has not confirmed recent changes of Pods: run antctl status")
        state = "Failed" if failed else "Pending" if pending else "InForce"
        return {"node": node, "state": state, **({"messages": failed + pending} if failed or pending else {})}

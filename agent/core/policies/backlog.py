"""Spread a Namespace's burst of new policies over several reconcile rounds, to be fair to other Namespaces.

Only new policies are queued, whole and in arrival order, as if they had been created a little later. Any
other change in the Namespace may rely on them, and so releases them all.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Set

from agent.config.limits import NamespaceLimits
from agent.core.policies.objects import Policy
from runtime.quota import CLUSTER, Usage

ENTRIES_PER_RULE = 10  # so many CIDRs or ports take about as long to install as one rule


class Backlog:
    def __init__(self) -> None:
        self.rules_per_round = NamespaceLimits().rules_per_round
        self._queues: dict[str, deque[Policy]] = {}  # by Namespace
        self._waiting: dict[str, int] = {}  # policy → its number, in the order of arrival
        self.added = 0
        self._flushed: list[Policy] = []

    def __bool__(self) -> bool:
        return bool(self._waiting)

    @property
    def waiting(self) -> Set[str]:
        """The names of the new policies that are still queued for reconciliation."""
        return self._waiting.keys()

    def has_released(self, count: int) -> bool:
        """Return whether the first ``count`` policies ever added have all left the queue."""
        return next(iter(self._waiting.values()), count) >= count

    def add(self, policy: Policy) -> None:
        """Queue a new policy of a Namespace."""
        self._queues.setdefault(policy.reference.namespace, deque()).append(policy)
        self._waiting[policy.name] = self.added
        self.added += 1

    def flush(self, namespace: str) -> None:
        """Release a Namespace's queued policies for the next reconcile round. CLUSTER means all
        Namespaces.
        """
        for name in list(self._queues) if namespace == CLUSTER else (namespace,):
            self._flushed += self._queues.pop(name, ())

    def take(self) -> list[Policy]:
        """Dequeue the policies for the next reconcile round."""
        taken, self._flushed = self._flushed, []
        for namespace, queue in list(self._queues.items()):
            budget = self.rules_per_round
            while queue and budget > 0:
                taken.append(queue.popleft())
                budget -= _cost(taken[-1])
            if not queue:
                del self._queues[namespace]
        for policy in taken:
            self._waiting.pop(policy.name, None)
        return taken

    def usage(self) -> Usage:
        """Return the number of queued rules for metrics, with the per-round Namespace limit as the
        capacity.
        """
        counts = [sum(len(policy.rules) for policy in queue) for queue in self._queues.values()]
        return Usage(sum(counts), self.rules_per_round, max(counts, default=0))


def _cost(policy: Policy) -> int:
    return sum(
        1 + (len(rule.networks.ipv4) + len(rule.networks.ipv6) + len(rule.services)) // ENTRIES_PER_RULE
        for rule in policy.rules
    )

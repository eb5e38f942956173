"""Token buckets that divide a rate among Namespaces."""

from __future__ import annotations

import time
from collections.abc import Callable

from runtime.quota import CLUSTER, Usage

_ALL = "*"  # the bucket that all Namespaces share


class RateQuota:
    """Allows ``rate`` units a second to all Namespaces together, and ``per_namespace`` to each of them.

    Cluster-scoped objects have ``rate`` for themselves. A bucket holds the units of ``burst`` seconds.
    """

    def __init__(
        self, rate: float, per_namespace: float, burst: float, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._rate = rate
        self._per_namespace = per_namespace
        self._burst = burst
        self._clock = clock
        self._refilled: dict[str, float] = {}  # when each bucket will be full again

    def take(self, namespace: str, amount: int = 1) -> bool:
        """Consume tokens for a Namespace if enough are available. A denied request consumes none."""
        now, refilled = self._clock(), self._refilled
        pool = CLUSTER if namespace == CLUSTER else _ALL
        shared = max(refilled.get(pool, now) - now, 0) + amount / self._rate
        if shared > self._burst:
            return False
        if namespace != CLUSTER:
            own = max(refilled.get(namespace, now) - now, 0) + amount / self._per_namespace
            if own > self._burst:
                return False
            if namespace not in refilled:  # evict idle Namespaces
                refilled = self._refilled = {name: at for name, at in refilled.items() if at > now}
            refilled[namespace] = now + own
        refilled[pool] = now + shared
        return True

    def usage(self) -> Usage:
        """Return how much of the token bucket that all Namespaces share is used."""
        now = self._clock()
        spent = {name: max(at - now, 0) for name, at in self._refilled.items() if name != CLUSTER}
        shared = spent.pop(_ALL, 0) * self._rate
        return Usage(shared, self._burst * self._rate, max(spent.values(), default=0) * self._per_namespace)

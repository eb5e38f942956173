"""Export how full pools of IP addresses are."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector


class PoolCollector(Collector):
    """Exports ``PREFIX_{used,capacity}{pool}``. ``usage`` returns (pool, used, capacity) for each pool."""

    def __init__(self, prefix: str, usage: Callable[[], Iterable[tuple[str, int, int]]] = tuple) -> None:
        self._prefix = prefix
        self.usage = usage

    def collect(self) -> Iterable[Metric]:
        used = GaugeMetricFamily(f"{self._prefix}_used", "Allocated addresses.", labels=("pool",))
        capacity = GaugeMetricFamily(f"{self._prefix}_capacity", "Allocatable addresses.", labels=("pool",))
        for pool, allocated, total in self.usage():
            used.add_metric((pool,), allocated)
            capacity.add_metric((pool,), total)
        return used, capacity

    def describe(self) -> Iterable[Metric]:
        return ()

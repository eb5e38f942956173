"""Export how full pools of IP addresses are."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from prometheus_client.core import Metric
from prometheus_client.registry import Collector

from runtime.metrics import define


class PoolCollector(Collector):
    """Exports ``PREFIX_{used,capacity}{pool}``. ``usage`` returns (pool, used, capacity) for each pool."""

    def __init__(
        self, prefix: str, usage: Callable[[], Iterable[tuple[str, int, int]]] = tuple, kind: str = "pool"
    ) -> None:
        self._used = define("gauge", f"{prefix}_used", f"Allocated addresses of the {kind}.", "pool")
        self._capacity = define(
            "gauge", f"{prefix}_capacity", f"Addresses of the {kind}, allocated or free.", "pool"
        )
        self.usage = usage

    def collect(self) -> Iterable[Metric]:
        pools = list(self.usage())
        return (
            self._used.samples((pool, used) for pool, used, _ in pools),
            self._capacity.samples((pool, capacity) for pool, _, capacity in pools),
        )

    def describe(self) -> Iterable[Metric]:
        return ()

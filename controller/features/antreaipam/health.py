"""Report IPPools that are nearly full, or full."""

from __future__ import annotations

from collections.abc import Iterator

from apis.antrea.ippools import Allocations, split_list
from controller.features.antreaipam.caches import Caches
from runtime.health import Finding, Severity
from runtime.occupancy import Occupancy, describe


class PoolHealth:
    def __init__(self, caches: Caches) -> None:
        self._caches = caches
        self._levels: dict[str, Occupancy] = {}
        self._versions: dict[str, int] = {}  # each pool's IP version
        self._lists: dict[str, set[frozenset[str]]] = {}  # by full pool, the annotations that name it

    def update(self, pool: Allocations, available: int) -> None:
        used = len(pool.entries)
        severity = self._levels.setdefault(pool.name, Occupancy()).update(used, used + available)
        self._versions[pool.name] = pool.gateway.version
        self._lists.pop(pool.name, None)
        if severity is Severity.FAILURE:
            self._lists[pool.name] = {each for each in self._annotations() if pool.name in each}

    def forget(self, name: str) -> None:
        for known in (self._levels, self._versions, self._lists):
            known.pop(name, None)

    def findings(self) -> Iterator[Finding]:
        for name, level in self._levels.items():
            if level.severity is None or self._has_fallback(name):
                continue
            yield Finding(
                "ippool",
                f"The IPPool {name} {describe(level.severity, 'new Pods get no address from it')}.",
                "Add a range to it, or add another pool to the Namespace or StatefulSet that uses it.",
                level.severity,
            )

    def _annotations(self) -> set[frozenset[str]]:
        caches = self._caches
        lists = [split_list(text) for text in set(caches.namespaces.heard.values())]
        lists += (caches.pools_of(key[0], spec) for key, spec in caches.stateful_sets.heard.items())
        return set(map(frozenset, lists))

    def _has_fallback(self, name: str) -> bool:
        """Return whether the pool is full, and each annotation that names it also names one with room."""
        if not (lists := self._lists.get(name)):
            return False
        version = self._versions[name]
        return all(
            any(self._versions.get(other) == version and other not in self._lists for other in pools)
            for pools in lists
        )

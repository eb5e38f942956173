"""Report IPPools that are nearly full, or full."""

from __future__ import annotations

from collections.abc import Iterator

from apis.antrea.ippools import RESERVED, Allocations, split_list
from controller.features.antreaipam.caches import Caches
from runtime.health import Finding, Severity
from runtime.occupancy import Occupancy, describe
from runtime.text import abbreviate

_RELEASE = (
    " To release a StatefulSet's unused addresses, delete it with --cascade=orphan, which keeps its Pods, "
    "and create it again once the pool's usage has fallen."
)


class PoolHealth:
    def __init__(self, caches: Caches) -> None:
        self._caches = caches
        self._levels: dict[str, Occupancy] = {}
        self._versions: dict[str, int] = {}  # each pool's IP version
        self._lists: dict[str, set[frozenset[str]]] = {}  # by full pool, the annotations that name it
        self._retaining: dict[str, list[str]] = {}  # by pool, the result of _scaled_down

    def update(self, pool: Allocations, available: int) -> None:
        used = len(pool.entries)
        severity = self._levels.setdefault(pool.name, Occupancy()).update(used, used + available)
        self._versions[pool.name] = pool.gateway.version
        self._lists.pop(pool.name, None)
        self._retaining[pool.name] = sorted(set(self._scaled_down(pool))) if severity else []
        if severity is Severity.FAILURE:
            self._lists[pool.name] = {each for each in self._annotations() if pool.name in each}

    def forget(self, name: str) -> None:
        for known in (self._levels, self._versions, self._lists, self._retaining):
            known.pop(name, None)

    def findings(self) -> Iterator[Finding]:
        for name, level in self._levels.items():
            if level.severity is None or self._has_fallback(name):
                continue
            cause = f"The IPPool {name} {describe(level.severity, 'new Pods get no address from it')}."
            remedy = "Add a range to it, or add another pool to the Namespace or StatefulSet that uses it."
            if retaining := self._retaining[name]:
                names = abbreviate(retaining)
                cause += f" It keeps addresses for removed replicas of these StatefulSets: {names}."
                remedy += _RELEASE
            yield Finding("ippool", cause, remedy, level.severity)

    def _scaled_down(self, pool: Allocations) -> Iterator[str]:
        """Yield the StatefulSet of each address that is kept for a replica which it no longer has.

        Such an address is never released automatically, because other systems may know it. That includes all
        reservations of 0.2.0 and of upstream Antrea, which do not record whether a Pod has used them.
        """
        for entry in pool.entries.values():
            if entry.phase == RESERVED and (replica := entry.owner.stateful_set):
                spec = self._caches.stateful_sets.heard.get((replica.namespace, replica.name))
                if spec is not None and not 0 <= replica.index - spec.ordinals.start < spec.replicas:
                    yield f"{replica.namespace}/{replica.name}"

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

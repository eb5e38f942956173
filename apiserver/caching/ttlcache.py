"""A bounded cache with expiring entries."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Generic, TypeVar

from runtime.loopclock import loop_time

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")


class TTLCache(Generic[K, V]):
    """Holds at most ``limit`` values for ``seconds`` each, evicting the oldest first.

    ``stale`` returns an expired value for another ``keep`` seconds, for use during outages.
    """

    def __init__(
        self, limit: int, seconds: float, keep: float = 0.0, clock: Callable[[], float] = loop_time
    ) -> None:
        self._limit = limit
        self._seconds = seconds
        self._keep = keep
        self._clock = clock
        self._entries: OrderedDict[K, tuple[float, V]] = OrderedDict()

    def get(self, key: K) -> V | None:
        """Return the value unless it has expired."""
        return self._younger_than(key, 0.0)

    def stale(self, key: K) -> V | None:
        """Return the value unless it expired more than ``keep`` seconds ago."""
        return self._younger_than(key, self._keep)

    def _younger_than(self, key: K, grace: float) -> V | None:
        known = self._entries.get(key)
        if known is None:
            return None
        age = self._clock() - known[0]
        if age >= self._keep and age >= 0:
            del self._entries[key]
        return known[1] if age < grace else None

    def put(self, key: K, value: V, extra_seconds: float = 0.0) -> None:
        self._entries.pop(key, None)
        while len(self._entries) >= self._limit:
            self._entries.popitem(last=False)
        self._entries[key] = (self._clock() + self._seconds + extra_seconds, value)

    def forget(self, key: K) -> None:
        self._entries.pop(key, None)

    def clear(self) -> None:
        self._entries.clear()

    def __len__(self) -> int:
        return len(self._entries)

"""A sharded dictionary. Resizing a plain one with 100,000 keys blocks the event loop for 10 ms."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")

SHARDS = 61  # not a power of two, because dict uses the low bits of the same hash


class Sharded(Generic[K, V]):
    def __init__(self) -> None:
        self.shards: list[dict[K, V]] = [{} for _ in range(SHARDS)]

    def of(self, key: K) -> dict[K, V]:
        """Return the shard for this key."""
        return self.shards[hash(key) % SHARDS]

    def __len__(self) -> int:
        return sum(map(len, self.shards))

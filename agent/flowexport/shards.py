"""A dictionary in parts. One of 100,000 keys holds the event loop for 10 ms whenever it is resized."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

K = TypeVar("K", bound=Hashable)
V = TypeVar("V")

SHARDS = 61  # no power of two: a dictionary goes by the low bits of the same hash


class Sharded(Generic[K, V]):
    def __init__(self) -> None:
        self.shards: list[dict[K, V]] = [{} for _ in range(SHARDS)]

    def of(self, key: K) -> dict[K, V]:
        """The part in which this key belongs."""
        return self.shards[hash(key) % SHARDS]

    def __len__(self) -> int:
        return sum(map(len, self.shards))

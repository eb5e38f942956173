"""Allocate the addresses of all waiting Pods in one job of a worker thread.

With a job for each Pod, a burst would occupy all worker threads, and the later steps of its first Pods would
wait behind its last Pods. The Pods of a job also share the search for other plugins' addresses.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from dataclasses import dataclass

from agent.core.cni.ipam import HostLocalIPAM, Owner
from agent.net.model import IPAddress


@dataclass(eq=False)
class _Allocation:
    owner: Owner
    outcome: tuple[IPAddress, ...] | Exception | None = None


class AllocationQueue:
    """``preferred`` returns the addresses to allocate first."""

    def __init__(self, ipam: HostLocalIPAM, preferred: Callable[[], Collection[str]]) -> None:
        self._ipam = ipam
        self._preferred = preferred
        self._waiting: list[_Allocation] = []
        self._lock = asyncio.Lock()

    async def allocate(self, owner: Owner) -> tuple[IPAddress, ...]:
        """Like ``HostLocalIPAM.allocate``. One Pod's error does not affect the others."""
        self._waiting.append(own := _Allocation(owner))
        try:
            async with self._lock:
                if own.outcome is None:
                    batch = [each for each in self._waiting if each.outcome is None]
                    owners = [each.owner for each in batch]
                    outcomes = await asyncio.to_thread(self._ipam.allocate_each, owners, self._preferred())
                    for each, outcome in zip(batch, outcomes, strict=True):
                        each.outcome = outcome
        finally:
            self._waiting.remove(own)
        if isinstance(own.outcome, Exception):
            raise own.outcome
        assert own.outcome is not None
        return own.outcome

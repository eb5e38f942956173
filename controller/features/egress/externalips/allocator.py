"""Track the IP allocations of each pool, and the objects waiting for an IP.

The state is in memory only. The Egresses and Services are the source of truth; it is rebuilt from them at
start.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from apis.addresses import IPAddress
from apis.ippools import PoolRange
from client.resources import SERVICES
from controller.core.status.writer import Target
from controller.features.egress.externalips.pool import AddressPool


class Allocation(NamedTuple):
    pool: str
    address: IPAddress


class Written(NamedTuple):
    """An IP allocation recorded in an Egress or Service. If two claim the same IP, the lower
    ``rank`` wins.
    """

    holder: Target
    holding: Allocation
    confirmed: bool  # the IP was allocated, not just requested
    since: str  # the holder's creationTimestamp

    @property
    def rank(self) -> tuple[bool, str, str, str]:
        return not self.confirmed, self.since, self.holder.namespace, self.holder.name


class IPAllocator:
    """Allocates IPs from pools to Egresses and Services, which are called holders.

    The callback ``used`` reports that a pool's usage may have changed, and ``chance`` that a waiting holder
    should retry.
    """

    def __init__(self, used: Callable[[str], None], chance: Callable[[Target], None]) -> None:
        self._used = used
        self._chance = chance
        self._pools: dict[str, AddressPool] = {}
        self._holdings: dict[Target, Allocation] = {}
        self._holders: dict[Allocation, set[Target]] = {}  # several Services may share one
        self._waiting: dict[str, dict[Target, None]] = {}  # by pool, in arrival order
        self._awaited: dict[Target, str] = {}  # the pool that each holder waits for

    # --- pools ---

    def define(self, name: str, ranges: Iterable[PoolRange] | None) -> None:
        """Add, update or delete (None) a pool. Allocations that are still in its ranges are kept."""
        held = [holding.address for holding in self._holders if holding.pool == name]
        if ranges is None:
            self._pools.pop(name, None)
        else:
            self._pools[name] = AddressPool(ranges, held)
        self._used(name)
        if ranges is None or self._pools[name].used < len(held):  # an allocation became invalid
            for holder in [each for each, holding in self._holdings.items() if holding.pool == name]:
                self._chance(holder)
        self.freed(name)

    def usage(self, name: str) -> tuple[int, int] | None:
        """Return the pool's total and used IP counts, or None for an unknown pool."""
        pool = self._pools.get(name)
        return None if pool is None else (pool.total, pool.used)

    def knows(self, name: str) -> bool:
        return name in self._pools

    def freed(self, name: str) -> None:
        """Requeue the Egresses and Services that are waiting for an IP from the pool."""
        for holder in self._waiting.pop(name, {}):
            del self._awaited[holder]
            self._chance(holder)

    # --- holders ---

    def holding(self, holder: Target) -> Allocation | None:
        return self._holdings.get(holder)

    def holders(self, holding: Allocation) -> frozenset[Target]:
        return frozenset(self._holders.get(holding, ()))

    def valid(self, holding: Allocation) -> bool:
        """Return whether the allocation's pool exists and contains its IP."""
        pool = self._pools.get(holding.pool)
        return pool is not None and holding.address in pool

    def take(
        self, holder: Target, pool: str, address: IPAddress | None = None, *, share: bool = False
    ) -> IPAddress:
        """Allocate ``address``, or the lowest free IP. Raises PoolError if it is unavailable.

        The pool must exist and the holder must have no IP. ``share`` allows an IP that others hold.
        """
        found = self._pools[pool]
        if address is None:
            address = found.lowest_free()
        holding = Allocation(pool, address)
        if not (share and holding in self._holders and address in found):
            found.take(address)
        self._note(holder, holding)
        self._used(pool)
        return address

    def restore(self, written: Written) -> None:
        """Restore a recorded allocation. Call in rank order, before allocating. Only Services share IPs."""
        holding = written.holding
        others = self._holders.get(holding, ())
        if others and any(each.resource != SERVICES for each in (written.holder, *others)):
            return
        if self.valid(holding):
            if not others:
                self._pools[holding.pool].take(holding.address)
        elif not written.confirmed:
            return
        # A confirmed IP that has left its pool is recorded too, so that it gets replaced.
        self._note(written.holder, holding)
        self._used(holding.pool)

    def release(self, holder: Target) -> None:
        holding = self._holdings.pop(holder, None)
        if holding is None:
            return
        others = self._holders[holding]
        others.discard(holder)
        if not others:
            del self._holders[holding]
            if holding.pool in self._pools:
                self._pools[holding.pool].release(holding.address)
            self._used(holding.pool)
        self.freed(holding.pool)

    def wait(self, holder: Target, pool: str) -> None:
        """Requeue the Egress or Service later, when the pool changes or one of its IPs is released."""
        if self._awaited.get(holder) != pool:
            self._stop_waiting(holder)
            self._awaited[holder] = pool
            self._waiting.setdefault(pool, {})[holder] = None

    def forget(self, holder: Target) -> None:
        """Drop the state of an Egress or Service that was deleted or no longer uses a pool."""
        self._stop_waiting(holder)
        self.release(holder)

    def _stop_waiting(self, holder: Target) -> None:
        pool = self._awaited.pop(holder, None)
        if pool is not None:
            del self._waiting[pool][holder]
            if not self._waiting[pool]:
                del self._waiting[pool]

    def _note(self, holder: Target, holding: Allocation) -> None:
        self._holdings[holder] = holding
        self._holders.setdefault(holding, set()).add(holder)

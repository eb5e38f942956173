"""Track the IP allocations of each pool, and the objects waiting for an IP.

The state is in memory only. The Egresses and Services are the source of truth; it is rebuilt from them at
start.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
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
    cleared: bool = False  # a user has cleared the IP in the spec, so only the status records it

    @property
    def rank(self) -> tuple[int, str, str, str]:
        doubt = int(self.cleared) if self.confirmed else 2
        return doubt, self.since, self.holder.namespace, self.holder.name


class IPAllocator:
    """Allocates IPs from pools to Egresses and Services, which are called holders.

    The callback ``used`` reports that a pool's usage may have changed, and ``chance`` that a waiting holder
    should retry.
    """

    def __init__(self, used: Callable[[str], None], chance: Callable[[Target], None]) -> None:
        self._used = used
        self._chance = chance
        self._pools: dict[str, AddressPool] = {}
        self._holdings: dict[Target, tuple[Allocation, ...]] = {}
        self._holders: dict[Allocation, set[Target]] = {}  # several Services may share one
        self._waiting: dict[str, dict[Target, None]] = {}  # by pool, in arrival order
        self._awaited: dict[Target, set[str]] = {}  # the pools that each holder waits for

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
            for holder, holdings in self._holdings.items():
                if any(each.pool == name for each in holdings):
                    self._chance(holder)
        self.freed(name)

    def usage(self, name: str) -> tuple[int, int] | None:
        """Return the pool's total and used IP counts, or None for an unknown pool."""
        pool = self._pools.get(name)
        return None if pool is None else (pool.total, pool.used)

    def exhausted(self) -> list[str]:
        """Return the full pools for which an Egress or Service is waiting."""
        return [name for name in self._waiting if (pool := self._pools.get(name)) and pool.used >= pool.total]

    def knows(self, name: str) -> bool:
        return name in self._pools

    def freed(self, name: str) -> None:
        """Requeue the Egresses and Services that are waiting for an IP from the pool."""
        for holder in self._waiting.pop(name, {}):
            self._awaited[holder].remove(name)
            self._chance(holder)

    # --- holders ---

    def holding(self, holder: Target) -> Allocation | None:
        """Return the holder's first allocation. A Service has at most one."""
        return next(iter(self.allocations(holder)), None)

    def allocations(self, holder: Target) -> tuple[Allocation, ...]:
        return self._holdings.get(holder, ())

    def holders(self, holding: Allocation) -> frozenset[Target]:
        return frozenset(self._holders.get(holding, ()))

    def valid(self, holding: Allocation) -> bool:
        """Return whether the allocation's pool exists and contains its IP."""
        pool = self._pools.get(holding.pool)
        return pool is not None and holding.address in pool

    def take(
        self,
        holder: Target,
        pool: str,
        address: IPAddress | None = None,
        *,
        share: bool = False,
        avoid: Collection[IPAddress] = (),
    ) -> IPAddress:
        """Allocate ``address``, or the lowest free IP outside ``avoid``. Raises PoolError if unavailable.

        The pool must exist. ``share`` allows an IP that others hold.
        """
        found = self._pools[pool]
        if address is None:
            address = found.lowest_free(avoid)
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

    def release(self, holder: Target, keep: Collection[Allocation] = ()) -> None:
        """Release the holder's allocations, except those in ``keep``."""
        for holding in self._holdings.pop(holder, ()):
            if holding in keep:
                self._note(holder, holding)
                continue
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
        self.wait_for_any(holder, {pool})

    def wait_for_any(self, holder: Target, pools: Collection[str]) -> None:
        """Replace the pools that the holder waits for. It keeps its place in the queues that remain."""
        for pool in self._awaited.pop(holder, set()).difference(pools):
            del self._waiting[pool][holder]
            if not self._waiting[pool]:
                del self._waiting[pool]
        for pool in pools:
            self._awaited.setdefault(holder, set()).add(pool)
            self._waiting.setdefault(pool, {})[holder] = None

    def forget(self, holder: Target) -> None:
        """Drop the state of an Egress or Service that was deleted or no longer uses a pool."""
        self.wait_for_any(holder, ())
        self.release(holder)

    def _note(self, holder: Target, holding: Allocation) -> None:
        if holding not in (held := self.allocations(holder)):
            self._holdings[holder] = (*held, holding)
        self._holders.setdefault(holding, set()).add(holder)

"""Who has which address of which pool, and who waits for one.

The ledger is in memory only. What counts is written in the objects themselves: it is made from them at start,
and they are written from it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from apis.addresses import IPAddress
from apis.ippools import PoolRange
from client.resources import SERVICES
from controller.externalips.pool import AddressPool
from controller.status.writer import Target


class Holding(NamedTuple):
    pool: str
    address: IPAddress


class Written(NamedTuple):
    """What an object says that it has. Where two say the same, the smaller ``rank`` has it."""

    holder: Target
    holding: Holding
    confirmed: bool  # it did get the address, and did not only ask for it
    since: str  # the holder's creationTimestamp

    @property
    def rank(self) -> tuple[bool, str, str, str]:
        return not self.confirmed, self.since, self.holder.namespace, self.holder.name


class Ledger:
    """Holders are Egresses and Services. ``used`` is told of a pool when its usage may be another;
    ``chance`` of a holder that waits, when it may get now what it did not get before."""

    def __init__(self, used: Callable[[str], None], chance: Callable[[Target], None]) -> None:
        self._used = used
        self._chance = chance
        self._pools: dict[str, AddressPool] = {}
        self._holdings: dict[Target, Holding] = {}
        self._holders: dict[Holding, set[Target]] = {}  # several Services may share one
        self._waiting: dict[str, dict[Target, None]] = {}  # by pool, in the order in which they came
        self._awaited: dict[Target, str] = {}  # the pool of each of those

    # --- pools ---

    def define(self, name: str, ranges: Iterable[PoolRange] | None) -> None:
        """A pool has come, changed, or gone (None). Who has an address that it still has keeps it."""
        held = [holding.address for holding in self._holders if holding.pool == name]
        if ranges is None:
            self._pools.pop(name, None)
        else:
            self._pools[name] = AddressPool(ranges, held)
        self._used(name)
        if ranges is None or self._pools[name].used < len(held):  # somebody has lost an address
            for holder in [each for each, holding in self._holdings.items() if holding.pool == name]:
                self._chance(holder)
        self.freed(name)

    def usage(self, name: str) -> tuple[int, int] | None:
        """How many addresses the pool has, and how many of them are taken."""
        pool = self._pools.get(name)
        return None if pool is None else (pool.total, pool.used)

    def knows(self, name: str) -> bool:
        return name in self._pools

    def freed(self, name: str) -> None:
        """Those who wait for something of the pool may try again."""
        for holder in self._waiting.pop(name, {}):
            del self._awaited[holder]
            self._chance(holder)

    # --- holders ---

    def holding(self, holder: Target) -> Holding | None:
        return self._holdings.get(holder)

    def holders(self, holding: Holding) -> frozenset[Target]:
        return frozenset(self._holders.get(holding, ()))

    def valid(self, holding: Holding) -> bool:
        """Whether its pool is there and has the address."""
        pool = self._pools.get(holding.pool)
        return pool is not None and holding.address in pool

    def take(
        self, holder: Target, pool: str, address: IPAddress | None = None, *, share: bool = False
    ) -> IPAddress:
        """That address, or any. Raises PoolError where it is not to be had.

        The pool exists and the holder has nothing yet. With ``share`` others may have the address too."""
        found = self._pools[pool]
        if address is None:
            address = found.lowest_free()
        holding = Holding(pool, address)
        if not (share and holding in self._holders and address in found):
            found.take(address)
        self._note(holder, holding)
        self._used(pool)
        return address

    def restore(self, written: Written) -> None:
        """Before anything is given out, the best claims first. Services may have come to share an address."""
        holding = written.holding
        others = self._holders.get(holding, ())
        if others and any(each.resource != SERVICES for each in (written.holder, *others)):
            return
        if self.valid(holding):
            if not others:
                self._pools[holding.pool].take(holding.address)
        elif not written.confirmed:
            return
        # Else its pool has been replaced meanwhile, and it is to get another address.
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
        """Be told when the pool has changed or something of it has been released."""
        if self._awaited.get(holder) != pool:
            self._stop_waiting(holder)
            self._awaited[holder] = pool
            self._waiting.setdefault(pool, {})[holder] = None

    def forget(self, holder: Target) -> None:
        """It is gone, or wants nothing of any pool."""
        self._stop_waiting(holder)
        self.release(holder)

    def _stop_waiting(self, holder: Target) -> None:
        pool = self._awaited.pop(holder, None)
        if pool is not None:
            del self._waiting[pool][holder]
            if not self._waiting[pool]:
                del self._waiting[pool]

    def _note(self, holder: Target, holding: Holding) -> None:
        self._holdings[holder] = holding
        self._holders.setdefault(holding, set()).add(holder)

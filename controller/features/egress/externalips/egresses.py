"""Allocate IPs from ExternalIPPools to Egresses, and write them to ``spec.egressIP`` or ``spec.egressIPs``.

An Egress keeps an IP while the pool contains it; otherwise it gets another or none. An entry that requests an
unavailable IP gets none. Allocations belong to the Egress, not to a position in its lists, so they survive
edits. The IPAllocated condition reports the result with Antrea v2.7's messages.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from apis.addresses import IPAddress
from apis.antrea.egresses import Egress
from client.resources import EGRESSES
from client.rest import RestClient
from controller.core.informers.objects import Objects
from controller.core.informers.tables import Table
from controller.core.status.writer import Target, condition
from controller.features.egress.externalips.allocator import Allocation, IPAllocator, Written
from controller.features.egress.externalips.conditions import IP_ALLOCATED, confirmed_ips, updated_status
from controller.features.egress.externalips.known_pools import IsGone
from controller.features.egress.externalips.pool import PoolError, parsed
from runtime import metrics

STATUS_UPDATES: Final = metrics.counter("antrea_controller_eg_status_updates", "Status updates of Egresses.")

_SUCCESS: Final = "EgressIP is successfully allocated"


@dataclass(slots=True)
class _Entry:
    """An address with a pool, during one reconciliation."""

    index: int  # in the spec's lists
    pool: str
    ip: IPAddress | None  # the value that the spec should have
    allocated: bool = False
    error: str = ""

    @property
    def allocation(self) -> Allocation | None:
        return Allocation(self.pool, self.ip) if self.ip else None


def _entries(egress: Egress) -> list[_Entry]:
    return [_Entry(index, pool, parsed(ip)) for index, (ip, pool) in enumerate(egress.spec.addresses) if pool]


class Egresses:
    """Reconciles Egresses with the allocator."""

    def __init__(
        self, client: RestClient, table: Table[Egress], ledger: IPAllocator, is_gone: IsGone
    ) -> None:
        self._objects = Objects(client, table, Egress)
        self._ledger = ledger
        self._is_gone = is_gone
        self._replaced: dict[Target, set[Allocation]] = {}  # stale, but still in the spec; not requests

    def written(self) -> Iterator[Written]:
        for _, name in list(self._objects.table.heard):
            if (egress := self._objects.get(("", name))) is None:
                continue
            holder, since = Target(EGRESSES, "", name), egress.metadata.creation_timestamp
            entries, confirmed = _entries(egress), confirmed_ips(egress)
            for entry in entries:
                if entry.allocation:
                    yield Written(holder, entry.allocation, entry.ip in confirmed, since)
            for pool in {entry.pool for entry in entries if entry.ip is None}:
                for ip in confirmed:
                    if self._ledger.valid(allocation := Allocation(pool, ip)):
                        yield Written(holder, allocation, True, since, cleared=True)

    async def settle(self, holder: Target) -> None:
        """Reconcile one Egress. Raises ApiError, ConnectionFailed or MsgspecError if it needs a retry."""
        egress = self._objects.get(("", holder.name))
        if egress is None:
            self._ledger.forget(holder)
            self._replaced.pop(holder, None)
            return
        entries = _entries(egress)
        self._ledger.wait_for_any(holder, {entry.pool for entry in entries})
        for pool in {entry.pool for entry in entries if entry.ip}:
            if not self._ledger.knows(pool) and not await self._is_gone(pool):
                return  # the watch will deliver the pool
        self._clear_stale(holder, entries)
        self._reuse(holder, entries, confirmed_ips(egress))
        for entry in entries:
            if not entry.allocated:
                self._allocate(holder, entry, avoid={each.ip for each in entries if each.ip})
        self._ledger.wait_for_any(holder, {entry.pool for entry in entries if entry.error})
        egress = await self._write(egress, entries)
        self._replaced.pop(holder, None)
        await self._report(egress, entries)

    def _clear_stale(self, holder: Target, entries: list[_Entry]) -> None:
        """Clear the IPs whose pool was deleted, and the allocated ones that have left their pool's ranges."""
        stale = self._replaced.pop(holder, set())
        stale.update(each for each in self._ledger.allocations(holder) if not self._ledger.valid(each))
        for entry in entries:
            if not self._ledger.knows(entry.pool):
                entry.ip = None
            elif entry.allocation and entry.allocation in stale:
                self._replaced.setdefault(holder, set()).add(entry.allocation)
                entry.ip = None

    def _reuse(self, holder: Target, entries: list[_Entry], previous: list[IPAddress]) -> None:
        """Match the Egress's allocations to its entries, and release the rest.

        An empty entry keeps an allocation of its pool, preferably the one at its position in ``previous``:
        the IP is not written yet, or a user cleared it.
        """
        held = list(filter(self._ledger.valid, self._ledger.allocations(holder)))
        order = {ip: position for position, ip in enumerate(previous)}
        held.sort(key=lambda each: order.get(each.address, len(previous)))
        for entry, own in zip(entries, previous, strict=False):
            if (
                not entry.ip
                and Allocation(entry.pool, own) in held
                and all(each.ip != own for each in entries)
            ):
                entry.ip = own
        for entry in entries:
            if entry.ip is None:
                listed = {each.ip for each in entries}
                entry.ip = next((ip for pool, ip in held if pool == entry.pool and ip not in listed), None)
            entry.allocated = entry.allocation in held
        self._ledger.release(
            holder, keep={entry.allocation for entry in entries if entry.allocation and entry.allocated}
        )

    def _allocate(self, holder: Target, entry: _Entry, avoid: set[IPAddress]) -> None:
        if not self._ledger.knows(entry.pool):
            entry.error = f"ExternalIPPool {entry.pool} does not exist"
            return
        try:
            entry.ip, entry.allocated = self._ledger.take(holder, entry.pool, entry.ip, avoid=avoid), True
        except PoolError as error:
            request = f"IP {entry.ip} for Egress {holder.name} from ExternalIPPool {entry.pool}"
            entry.error = f"error when allocating {request}: {error}" if entry.ip else str(error)

    async def _write(self, egress: Egress, entries: list[_Entry]) -> Egress:
        """Write the changed IPs to the spec. The others keep their spelling."""
        texts = [each.ip for each in egress.spec.addresses]
        changed = [entry for entry in entries if entry.ip != parsed(texts[entry.index])]
        if not changed:
            return egress
        for entry in changed:
            texts[entry.index] = str(entry.ip or "")
        spec = {"egressIPs": texts} if egress.spec.has_lists else {"egressIP": texts[0] or None}
        return await self._objects.patch(egress, {"spec": spec})

    async def _report(self, egress: Egress, entries: list[_Entry]) -> None:
        """Write the IPAllocated condition and, for an Egress with lists, ``status.allocatedIPs``."""
        has_lists, addresses = egress.spec.has_lists, egress.spec.addresses
        errors = "; ".join(
            f"spec.externalIPPools[{entry.index}] ({entry.pool}): {entry.error}" if has_lists else entry.error
            for entry in entries
            if entry.error
        )
        result = condition(IP_ALLOCATED, True, "Allocated", _SUCCESS) if entries else None
        if errors:
            message = f"Cannot allocate EgressIP from ExternalIPPool: {errors}"
            result = condition(IP_ALLOCATED, False, "AllocationError", message)
        status = updated_status(egress, IP_ALLOCATED, result) or {}
        ips = tuple(addresses[entry.index].ip for entry in entries if has_lists and entry.allocated) or None
        if ips != (egress.status.allocated_ips if egress.status else None):
            status["allocatedIPs"] = ips
        if status:
            await self._objects.patch(egress, {"status": status}, "status")
            STATUS_UPDATES.inc()

"""Allocate IPs from ExternalIPPools to Egresses, and write them to ``spec.egressIP``.

An Egress keeps its IP while the pool contains it; otherwise it gets another or none. One that requests an
unavailable IP gets none. The IPAllocated condition reports the result with Antrea v2.7's messages.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from apis.addresses import IPAddress
from apis.antrea.egresses import Egress
from apis.kubernetes.meta import Condition
from client.resources import EGRESSES
from client.rest import RestClient
from controller.core.informers.objects import Objects
from controller.core.informers.tables import Table
from controller.core.status.writer import Target, condition
from controller.features.egress.externalips.allocator import Allocation, IPAllocator, Written
from controller.features.egress.externalips.conditions import IP_ALLOCATED, find_condition, updated_status
from controller.features.egress.externalips.known_pools import IsGone
from controller.features.egress.externalips.pool import PoolError, parsed
from runtime import metrics

STATUS_UPDATES: Final = metrics.Counter(
    "antrea_controller_eg_status_updates",
    "Statuses of Egresses that were written.",
    registry=metrics.REGISTRY,
)

_SUCCESS: Final = "EgressIP is successfully allocated"


class Egresses:
    """Reconciles Egresses with the allocator."""

    def __init__(
        self, client: RestClient, table: Table[Egress], ledger: IPAllocator, is_gone: IsGone
    ) -> None:
        self._objects = Objects(client, table, Egress)
        self._ledger = ledger
        self._is_gone = is_gone
        self._replaced: dict[Target, IPAddress] = {}  # stale allocated IPs still in the spec; not requests

    def written(self) -> Iterator[Written]:
        for _, name in list(self._objects.table.heard):
            egress = self._objects.get(("", name))
            pool = egress.spec.external_ip_pool if egress else ""
            address = parsed(egress.spec.egress_ip) if egress else None
            if egress and pool and address:
                allocated = find_condition(egress, IP_ALLOCATED)
                confirmed = allocated is not None and allocated.status == "True"
                holder, since = Target(EGRESSES, "", name), egress.metadata.creation_timestamp
                yield Written(holder, Allocation(pool, address), confirmed, since)

    async def settle(self, holder: Target) -> None:
        """Reconcile one Egress. Raises ApiError, ConnectionFailed or MsgspecError if it needs a retry."""
        egress = self._objects.get(("", holder.name))
        if egress is None or not egress.spec.external_ip_pool:
            self._ledger.forget(holder)
            self._replaced.pop(holder, None)
            if egress is not None:
                await self._report(egress, None)
            return
        pool, wish = egress.spec.external_ip_pool, parsed(egress.spec.egress_ip)
        held = self._ledger.holding(holder)
        if wish is None or wish != self._replaced.get(holder):
            self._replaced.pop(holder, None)
        else:
            wish = None
        # An empty egressIP keeps the allocation: it is not written yet, or a user cleared it.
        if held and (held.pool != pool or wish not in (None, held.address)):
            self._ledger.release(holder)
            held = None
        if not self._ledger.knows(pool):
            self._ledger.wait(holder, pool)
            if not egress.spec.egress_ip or await self._is_gone(pool):
                self._ledger.release(holder)
                await self._refuse(egress, f"ExternalIPPool {pool} does not exist")
            return
        if held and not self._ledger.valid(held):  # the pool's ranges changed
            self._replaced[holder] = held.address
            self._ledger.release(holder)
            held = wish = None
        try:
            address = held.address if held else self._ledger.take(holder, pool, wish)
        except PoolError as error:
            self._ledger.wait(holder, pool)
            asked = f"error when allocating IP {wish} for Egress {holder.name} from ExternalIPPool {pool}: "
            await self._refuse(egress, f"{asked if wish else ''}{error}", keep=wish is not None)
            return
        if parsed(egress.spec.egress_ip) != address:
            egress = await self._write(egress, str(address))
        await self._report(egress, condition(IP_ALLOCATED, True, "Allocated", _SUCCESS))

    async def _refuse(self, egress: Egress, problem: str, keep: bool = False) -> None:
        """Report an allocation failure, and clear ``spec.egressIP`` unless ``keep`` is set."""
        if egress.spec.egress_ip and not keep:
            egress = await self._write(egress, None)
        message = f"Cannot allocate EgressIP from ExternalIPPool: {problem}"
        await self._report(egress, condition(IP_ALLOCATED, False, "AllocationError", message))

    async def _write(self, egress: Egress, address: str | None) -> Egress:
        return await self._objects.patch(egress, {"spec": {"egressIP": address}})

    async def _report(self, egress: Egress, wanted: Condition | None) -> None:
        if (status := updated_status(egress, IP_ALLOCATED, wanted)) is not None:
            await self._objects.patch(egress, {"status": status}, "status")
            STATUS_UPDATES.inc()

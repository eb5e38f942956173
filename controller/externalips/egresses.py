"""An Egress that names an ExternalIPPool gets an address of it, written to ``spec.egressIP``.

Who has an address keeps it while the pool has it, and gets another, or none, when the pool has been replaced
or deleted. Who asks for one that is not to be had gets none. The condition IPAllocated says so, in the words
of Antrea v2.7; the other conditions are the agents'.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from apis.addresses import IPAddress
from apis.antrea.egresses import Egress, EgressStatus
from apis.kubernetes.meta import Condition
from client.resources import EGRESSES
from client.rest import RestClient
from controller.api.written import now_text
from controller.externalips.ledger import Holding, Ledger, Written
from controller.externalips.objects import IsGone, Objects, parsed
from controller.externalips.pool import PoolError
from controller.informers.tables import Table
from controller.status.writer import Target, condition
from runtime import metrics

IP_ALLOCATED: Final = "IPAllocated"

STATUS_UPDATES: Final = metrics.Counter(
    "antrea_controller_eg_status_updates",
    "Statuses of Egresses that were written.",
    registry=metrics.REGISTRY,
)

_SUCCESS: Final = "EgressIP is successfully allocated"


class Egresses:
    """Settles one Egress at a time, by its present state and the ledger's."""

    def __init__(self, client: RestClient, table: Table[Egress], ledger: Ledger, is_gone: IsGone) -> None:
        self._objects = Objects(client, table, Egress)
        self._ledger = ledger
        self._is_gone = is_gone
        self._replaced: dict[Target, IPAddress] = {}  # written still, and nobody's wish

    def written(self) -> Iterator[Written]:
        for _, name in list(self._objects.table.heard):
            egress = self._objects.get(("", name))
            pool = egress.spec.external_ip_pool if egress else ""
            address = parsed(egress.spec.egress_ip) if egress else None
            if egress and pool and address:
                told = _allocation(egress)
                confirmed = told is not None and told.status == "True"
                holder, since = Target(EGRESSES, "", name), egress.metadata.creation_timestamp
                yield Written(holder, Holding(pool, address), confirmed, since)

    async def settle(self, holder: Target) -> None:
        """Raises ApiError, ConnectionFailed, MsgspecError where it has to be tried again."""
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
        # Without a wish its address is not written down yet, or somebody has removed it.
        if held and (held.pool != pool or wish not in (None, held.address)):
            self._ledger.release(holder)
            held = None
        if not self._ledger.knows(pool):
            self._ledger.wait(holder, pool)
            if not egress.spec.egress_ip or await self._is_gone(pool):
                self._ledger.release(holder)
                await self._refuse(egress, f"ExternalIPPool {pool} does not exist")
            return
        if held and not self._ledger.valid(held):  # the pool has become another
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
        """``keep`` the address that the Egress asks for in vain."""
        if egress.spec.egress_ip and not keep:
            egress = await self._write(egress, None)
        message = f"Cannot allocate EgressIP from ExternalIPPool: {problem}"
        await self._report(egress, condition(IP_ALLOCATED, False, "AllocationError", message))

    async def _write(self, egress: Egress, address: str | None) -> Egress:
        return await self._objects.patch(egress, {"spec": {"egressIP": address}})

    async def _report(self, egress: Egress, wanted: Condition | None) -> None:
        status = egress.status or EgressStatus()
        present = _allocation(egress)
        if present is wanted or (present and wanted and _content(present) == _content(wanted)):
            return
        conditions = [each for each in status.conditions or () if each.type != IP_ALLOCATED]
        if wanted is not None:
            same = present is not None and present.status == wanted.status
            since = present.last_transition_time if present and same else now_text()
            conditions.append(msgspec.structs.replace(wanted, last_transition_time=since))
        document = msgspec.to_builtins(msgspec.structs.replace(status, conditions=tuple(conditions) or None))
        await self._objects.patch(egress, {"status": document}, "status")
        STATUS_UPDATES.inc()


def _allocation(egress: Egress) -> Condition | None:
    conditions = (egress.status.conditions if egress.status else None) or ()
    return next((each for each in conditions if each.type == IP_ALLOCATED), None)


def _content(condition: Condition) -> tuple[str, str, str]:
    """All but the time."""
    return condition.status, condition.reason, condition.message

"""Allocate IPs from ExternalIPPools to LoadBalancer Services, and write them to the status.

    metadata: {annotations: {service.antrea.io/external-ip-pool: POOL}}
    spec: {type: LoadBalancer, loadBalancerIP: ADDRESS}    # loadBalancerIP is optional

Services without the annotation are ignored. Services can share an IP if all are annotated to allow it.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator
from typing import Final

from apis.addresses import IPAddress
from apis.kubernetes.loadbalancers import LoadBalancer
from client.errors import ApiError, ConnectionFailed
from client.events import Subject, event
from client.resources import SERVICES
from client.rest import RestClient
from controller.core.informers.objects import Objects
from controller.core.informers.tables import Table
from controller.core.status.writer import Target
from controller.features.egress.externalips.allocator import Allocation, IPAllocator, Written
from controller.features.egress.externalips.known_pools import IsGone
from controller.features.egress.externalips.pool import PoolError, parsed
from runtime import log

logger = log.get("controller.externalips")

REPORTER: Final = "AntreaServiceExternalIPController"


class Services:
    """Reconciles Services with the allocator."""

    def __init__(
        self, client: RestClient, table: Table[LoadBalancer], ledger: IPAllocator, is_gone: IsGone
    ) -> None:
        self._client = client
        self._objects = Objects(client, table, LoadBalancer)
        self._ledger = ledger
        self._is_gone = is_gone
        self._complaints: dict[Target, str] = {}  # each Service's last error, to avoid repeats

    def written(self) -> Iterator[Written]:
        for key in list(self._objects.table.heard):
            service = self._objects.get(key)
            address = _present(service) if service else None
            if service and service.pool and address:
                holding, since = Allocation(service.pool, address), service.metadata.creation_timestamp
                yield Written(Target(SERVICES, *key), holding, True, since)

    async def settle(self, holder: Target) -> None:
        """Reconcile one Service. Raises ApiError, ConnectionFailed or MsgspecError if it needs a retry."""
        service, held = self._objects.get(holder[1:]), self._ledger.holding(holder)
        if service is None or not service.pool:
            if service and held and _present(service) == held.address:
                await self._write(service, None)
            self._ledger.forget(holder)
            self._complaints.pop(holder, None)
            return
        text = service.spec.load_balancer_ip
        wish = parsed(text)
        known = self._ledger.knows(service.pool)
        if not known:
            self._ledger.wait(holder, service.pool)
            if service.addresses and not await self._is_gone(service.pool):
                return
        other = held and (held.pool != service.pool or (text and wish != held.address))
        if held and (other or not self._ledger.valid(held)):
            self._ledger.release(holder)
            held = None
        if not known:
            address, problem = None, "it does not exist"
        else:
            address, problem = (held.address, "") if held else self._take(holder, service, text, wish)
        new = problem != self._complaints.get(holder, "")
        self._complaints[holder] = problem
        if service.addresses != ((str(address),) if address else ()):
            await self._write(service, address)
        if problem and new:
            await self._complain(service, f"No address of ExternalIPPool {service.pool}: {problem}")

    async def _complain(self, service: LoadBalancer, note: str) -> None:
        """Log an allocation error and record it as an Event, since Services have no condition for it."""
        meta = service.metadata
        about = Subject("v1", "Service", meta.name, meta.uid, meta.namespace)
        logger.warning("Service %s/%s: %s", about.namespace, about.name, note)
        made = event(about, REPORTER, socket.gethostname(), "Allocation", "AllocationError", note, "Warning")
        try:
            await self._client.create(about.path, made)
        except (ApiError, ConnectionFailed) as error:  # Events are best effort
            logger.warning("Failed to create an Event for the Service: %s", error)

    def _take(
        self, holder: Target, service: LoadBalancer, text: str, wish: IPAddress | None
    ) -> tuple[IPAddress | None, str]:
        """Allocate an IP. Return (IP, "") or (None, error message)."""
        pool = service.pool
        try:
            if text and wish is None:
                raise PoolError(f"{text} is not an IP address")
            others = self._ledger.holders(Allocation(pool, wish)) if wish else ()
            share = service.sharing and all(map(self._shares, others))
            return self._ledger.take(holder, pool, wish, share=share), ""
        except PoolError as error:
            self._ledger.wait(holder, pool)
            return None, str(error)

    def _shares(self, other: Target) -> bool:
        service = self._objects.get(other[1:]) if other.resource == SERVICES else None
        return service is not None and service.sharing

    async def _write(self, service: LoadBalancer, address: IPAddress | None) -> None:
        ingress = [{"ip": str(address)}] if address else None
        await self._objects.patch(service, {"status": {"loadBalancer": {"ingress": ingress}}}, "status")


def _present(service: LoadBalancer) -> IPAddress | None:
    """Return the Service's first load balancer IP, if any."""
    return parsed(service.addresses[0]) if service.addresses else None

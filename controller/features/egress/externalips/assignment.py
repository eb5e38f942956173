"""The leader-only task that allocates external IPs.

    watches ──▶ tables ──▶ queue ──▶ Egresses, Services ──▶ writes to the Kubernetes API
                  │                        │
                  └─────▶ allocator ◀──────┘ ──▶ usage of the pools

Each run restores the allocations recorded in the objects before it allocates new IPs.
"""

from __future__ import annotations

import asyncio
import functools
import heapq
from collections.abc import Iterator
from contextlib import ExitStack
from operator import attrgetter
from typing import Any, Final, NamedTuple

import msgspec

from apis.antrea.egresses import Egress, ExternalIPPoolStatus, Usage
from apis.kubernetes.loadbalancers import LoadBalancer
from client.errors import ApiError, ConnectionFailed
from client.resources import EGRESSES, EXTERNAL_IP_POOLS, SERVICES, Resource
from client.rest import RestClient
from controller.core.informers.inputs import Key
from controller.core.informers.tables import Table
from controller.core.informers.watches import Watches
from controller.core.status.writer import Statuses, Target
from controller.features.egress.externalips.allocator import IPAllocator
from controller.features.egress.externalips.cache_sync import caught_up
from controller.features.egress.externalips.egresses import Egresses
from controller.features.egress.externalips.known_pools import ExternalIPPools, KnownPool, LivePoolReader
from controller.features.egress.externalips.services import Services
from runtime import health, log, metrics
from runtime.backoff import Backoff
from runtime.features import FeatureGates
from runtime.pace import SORTED_AT_ONCE, in_order, paced
from runtime.workqueue import WorkQueue

logger = log.get("controller.externalips")

USAGE_UPDATES: Final = metrics.counter(
    "antrea_controller_eip_status_updates", "Status updates of ExternalIPPools."
)


def egress_table() -> Table[Egress]:
    return Table(EGRESSES, "Egress", Egress, lambda egress: egress)


def service_table() -> Table[LoadBalancer]:
    """Return a cache of only those Services that may have an external IP."""
    return Table(
        SERVICES,
        "Service",
        LoadBalancer,
        lambda service: service if service.spec.type == "LoadBalancer" or service.addresses else None,
    )


class Tables(NamedTuple):
    """The caches that allocation uses. A kind whose feature gate is disabled is None."""

    pools: ExternalIPPools
    egresses: Table[Egress] | None
    services: Table[LoadBalancer] | None

    @classmethod
    def among(cls, watches: Watches, gates: FeatureGates) -> Tables:
        """Create and register watch caches for pools and, if their gates are enabled, Egresses and
        Services.
        """
        return cls(
            watches.add(ExternalIPPools()),
            watches.add(egress_table()) if gates.enabled("Egress") else None,
            watches.add(service_table()) if gates.enabled("ServiceExternalIP") else None,
        )


class Assignment:
    """Allocates IPs during one leadership term. Create a new instance for each term."""

    def __init__(self, client: RestClient, tables: Tables) -> None:
        self._client = client
        self._tables = tables
        self._now = LivePoolReader(client)
        self._queue = WorkQueue(
            self._settle,
            name="external-ips",
            expected=(ApiError, ConnectionFailed, msgspec.MsgspecError),
            complain=_complain,
        )
        self._ledger = IPAllocator(self._used, self._queue.add)
        self._usages = Statuses(client, USAGE_UPDATES.inc, name="ip-pool-status")
        self._rules: dict[Resource, Egresses | Services] = {}
        if tables.egresses is not None:
            self._rules[EGRESSES] = Egresses(client, tables.egresses, self._ledger, self._is_gone)
        if tables.services is not None:
            self._rules[SERVICES] = Services(client, tables.services, self._ledger, self._is_gone)

    async def run(self) -> None:
        """Allocate IPs until cancelled."""
        patience = Backoff(initial=0.05, maximum=1)
        followed = [table for table in self._tables if table is not None]
        # A starting API server may not serve a resource yet, which would hide allocated IPs.
        while not all(table.listed and not table.missing for table in followed):
            await patience.wait()
        await self._catch_up()
        with ExitStack() as listening:
            for table in followed:
                listening.enter_context(table.subscribed(functools.partial(self._changed, table.resource)))
            await self._begin()
            listening.enter_context(health.reporting(self._findings))
            async with asyncio.TaskGroup() as group:
                group.create_task(self._queue.run())
                group.create_task(self._usages.run())

    def _findings(self) -> Iterator[health.Finding]:
        for name in self._ledger.exhausted():
            yield health.Finding(
                "external-ip-pool",
                f"The ExternalIPPool {name} is full, and an Egress or Service is waiting for an address.",
                "Add a range to the pool, or delete the Egresses and Services that no longer need one.",
                health.Severity.WARNING,
            )

    async def _catch_up(self) -> None:
        pools, egresses, services = self._tables
        await caught_up(self._client, pools, lambda pool: pool.version)
        if egresses is not None:
            await caught_up(self._client, egresses, lambda egress: egress.metadata.resource_version)
        if services is not None:
            await caught_up(self._client, services, lambda service: service.metadata.resource_version)

    async def _begin(self) -> None:
        """Restore the recorded allocations, then queue every Egress and Service."""
        for key, pool in list(self._tables.pools.heard.items()):
            self._changed(EXTERNAL_IP_POOLS, key, None, pool)
        written = [each for rules in self._rules.values() async for each in paced(rules.written())]
        rank, starts = attrgetter("rank"), range(0, len(written), SORTED_AT_ONCE)
        runs = [sorted(written[at : at + SORTED_AT_ONCE], key=rank) async for at in paced(starts)]
        async for each in paced(heapq.merge(*runs, key=rank)):
            self._ledger.restore(each)
        for table in (self._tables.egresses, self._tables.services):
            if table is not None:
                async for key in paced(await in_order(table.heard)):
                    self._queue.add(Target(table.resource, *key))

    # --- event handlers ---

    def _changed(self, resource: Resource, key: Key, old: Any, new: Any) -> None:
        if resource == EXTERNAL_IP_POOLS:
            self._pool_changed(key, old, new)
            return
        if resource == SERVICES and old and new and new.sharing and not old.sharing:
            self._ledger.freed(new.pool)
        self._queue.add(Target(resource, *key))

    def _pool_changed(self, key: Key, old: KnownPool | None, new: KnownPool | None) -> None:
        target = Target(EXTERNAL_IP_POOLS, *key)
        if new is None:
            self._usages.forget(target)
        else:
            self._usages.seen(target, new.usage and ExternalIPPoolStatus(new.usage), new.version)
        if old is None or new is None or old.ranges != new.ranges:
            self._ledger.define(key[1], new and new.ranges)
        else:
            self._used(key[1])  # another client may have written the status

    def _used(self, pool: str) -> None:
        self._usages.due(Target(EXTERNAL_IP_POOLS, "", pool), lambda: self._usage(pool))

    def _usage(self, pool: str) -> ExternalIPPoolStatus | None:
        usage = self._ledger.usage(pool)
        return None if usage is None else ExternalIPPoolStatus(Usage(*usage))

    async def _is_gone(self, pool: str) -> bool:
        return await self._now.of(pool) is None and not self._ledger.knows(pool)

    async def _settle(self, holder: Target) -> None:
        await self._rules[holder.resource].settle(holder)


def _complain(holder: Target, error: Exception) -> None:
    if isinstance(error, ApiError) and error.status in (404, 409):
        return  # changed or deleted concurrently; the watch will report it
    name = "/".join(filter(None, holder[1:]))
    logger.warning("Cannot write the external address of %s %s: %s", holder.resource.plural, name, error)

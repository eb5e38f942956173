"""Reserve IPPool addresses for StatefulSets, release leaked ones, and report usage. Runs on the leader."""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress

import msgspec

from apis.antrea.ippools import (
    MAX_ALLOCATIONS,
    PREALLOCATED,
    Allocations,
    PodOwner,
    PoolError,
    StatefulSetOwner,
)
from apis.kubernetes import codec
from client.errors import ApiError, ConnectionFailed
from client.events import Subject, event
from client.ippools import write_allocations
from client.resources import IP_POOLS, PODS, STATEFUL_SETS
from client.rest import RestClient
from controller.core.informers.inputs import Key
from controller.features.antreaipam.caches import Caches, StatefulSet, StatefulSetSpec, active_node
from controller.features.antreaipam.health import PoolHealth
from runtime import health, log, metrics
from runtime.pace import paced
from runtime.workqueue import Retry, WorkQueue

logger = log.get(__name__)

LEAK_GRACE = 60.0  # seconds in which kubelet can still stop the sandbox of a force-deleted Pod

USED = metrics.gauge(
    "antrea_controller_ippool_used_addresses", "Allocated and reserved addresses of an IPPool.", "ippool"
)
AVAILABLE = metrics.gauge(
    "antrea_controller_ippool_available_addresses", "Addresses that an IPPool can still allocate.", "ippool"
)


class PoolReconciler:
    """Releases nothing on the evidence of a cache alone: the API must confirm that the owner is gone."""

    def __init__(self, client: RestClient, caches: Caches, replica: str, grace: float = LEAK_GRACE) -> None:
        self._client, self._caches, self._replica, self._grace = client, caches, replica, grace
        self._queue: WorkQueue[str] = WorkQueue(
            self._reconcile,
            name="ippools",
            expected=(ApiError, ConnectionFailed, PoolError),
            resync=grace / 2,
            debounce=0.05,
        )
        self._missing_since: dict[str, dict[PodOwner, float]] = {}  # by pool
        self._confirmed: dict[str, set[PodOwner]] = {}  # by pool; kept so that a retry writes at once
        self._exhausted: set[str] = set()
        self._health = PoolHealth(caches)

    async def run(self) -> None:
        caches = self._caches
        while not (caches.pools.listed and caches.stateful_sets.listed and caches.namespaces.listed):
            await asyncio.sleep(0.1)
        try:
            with (
                caches.pools.subscribed(lambda key, _old, _new: self._queue.add(key[1])),
                caches.stateful_sets.subscribed(self._on_owner),
                caches.namespaces.subscribed(self._on_owner),
                health.reporting(self._health.findings),
            ):
                self._queue_all()
                await self._queue.run()
        finally:
            USED.clear()
            AVAILABLE.clear()

    def _on_owner(self, _key: Key, old: object, new: object) -> None:
        if old != new:
            self._queue_all()

    def _queue_all(self) -> None:
        for _, name in self._caches.pools.heard:
            self._queue.add(name)

    async def _reconcile(self, name: str) -> None:
        cached = self._caches.pools.heard.get(("", name))
        if cached is None:
            self._forget(name)
            return
        pool = Allocations(cached)
        await self._release_pods(pool)
        await self._release_stateful_sets(pool)
        await self._reserve(pool)
        try:
            await write_allocations(self._client, pool)
        except ApiError as error:
            if error.status in (404, 409):  # the watch delivers the newer version
                raise Retry from None
            raise
        await self._report(pool)

    def _forget(self, name: str) -> None:
        self._queue.discard(name)
        self._missing_since.pop(name, None)
        self._confirmed.pop(name, None)
        self._exhausted.discard(name)
        self._health.forget(name)
        for gauge in (USED, AVAILABLE):
            with suppress(KeyError):
                gauge.remove(name)

    async def _release_pods(self, pool: Allocations) -> None:
        now, earlier = time.monotonic(), self._missing_since.get(pool.name, {})
        missing = {
            number: pod
            for number, entry in pool.entries.items()
            if (pod := entry.owner.pod)
            and not _runs_on(pod, self._caches.pod_nodes.get((pod.namespace, pod.name), ""))
        }
        since = self._missing_since[pool.name] = {pod: earlier.get(pod, now) for pod in missing.values()}
        confirmed = self._confirmed[pool.name] = since.keys() & self._confirmed.get(pool.name, ())
        async for number, pod in paced(missing.items()):
            if pod not in confirmed and now - since[pod] >= self._grace:
                body = await self._get(PODS.path(pod.name, pod.namespace)) if pod.name else None
                if body is None or not _runs_on(pod, active_node(codec.PODS.object(body))):
                    logger.info("Releasing a leaked address of IPPool %s: %s", pool.name, pod)
                    confirmed.add(pod)
            if pod in confirmed:
                pool.assign(number, None, pool.entries[number].owner.stateful_set)

    async def _release_stateful_sets(self, pool: Allocations) -> None:
        """Release the reservations that have no Pod and that their StatefulSet no longer needs."""
        idle: dict[Key, dict[int, int]] = {}  # each StatefulSet's addresses, with their replica's index
        for number, entry in pool.entries.items():
            if (replica := entry.owner.stateful_set) and not entry.owner.pod:
                idle.setdefault((replica.namespace, replica.name), {})[number] = replica.index

        def obsolete(key: Key, spec: StatefulSetSpec | None) -> set[int]:
            if spec is None or pool.name not in self._caches.pools_of(key[0], spec):
                return set(idle[key])
            needed = spec.indexes_to_reserve
            return {
                number
                for number, index in idle[key].items()
                if index not in needed and pool.entries[number].phase == PREALLOCATED
            }

        async for key in paced(idle):
            if numbers := obsolete(key, self._caches.stateful_sets.heard.get(key)):
                namespace, name = key
                body = await self._get(STATEFUL_SETS.path(name, namespace))
                spec = None if body is None else msgspec.json.decode(body, type=StatefulSet).spec
                for number in numbers & obsolete(key, spec):
                    pool.assign(number, None, None)

    async def _reserve(self, pool: Allocations) -> None:
        """Reserve consecutive addresses for the replicas that have none."""
        reserved = {entry.owner.stateful_set for entry in pool.entries.values()}
        overlaps_known = False
        async for (namespace, name), spec in paced(list(self._caches.stateful_sets.heard.items())):
            if self._caches.pools_of(namespace, spec) != [pool.name] or spec.replicas > MAX_ALLOCATIONS:
                continue
            replicas = (StatefulSetOwner(namespace, name, index) for index in spec.indexes_to_reserve)
            if missing := [replica for replica in replicas if replica not in reserved]:
                if not overlaps_known:
                    await asyncio.to_thread(pool.exclude_overlaps, list(self._caches.pools.heard.values()))
                    overlaps_known = True
                with suppress(PoolError):  # each Pod then allocates its own address, or reports the error
                    pool.check_access(namespace, len(missing), missing[0])
                    async for number, replica in paced(
                        zip(pool.find_free(len(missing)), missing, strict=True)
                    ):
                        pool.preallocate(number, replica)

    async def _report(self, pool: Allocations) -> None:
        USED.labels(pool.name).set(len(pool.entries))
        available = pool.available
        AVAILABLE.labels(pool.name).set(available)
        self._health.update(pool, available)
        if available:
            self._exhausted.discard(pool.name)
        elif pool.name not in self._exhausted:
            subject = Subject(IP_POOLS.api_version, "IPPool", pool.name, pool.pool.metadata.uid)
            remedy = "add a range or a pool" if len(pool.entries) >= pool.total else "add another pool"
            note = f"IPPool {pool.name} is exhausted with {len(pool.entries)} addresses: {remedy}"
            reporter = "antrea-controller"
            await self._client.create(
                subject.path,
                event(
                    subject,
                    reporter,
                    self._replica or reporter,
                    "Allocate",
                    "IPPoolExhausted",
                    note,
                    "Warning",
                ),
            )
            self._exhausted.add(pool.name)

    async def _get(self, path: str) -> bytes | None:
        try:
            return await self._client.get(path)
        except ApiError as error:
            if error.status == 404:
                return None
            raise


def _runs_on(owner: PodOwner, node: str) -> bool:
    return bool(node) and owner.node_name in ("", node)

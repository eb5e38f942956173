"""Warn about overlapping address ranges: when a pool is written, and in the leader's health findings.

Nothing is rejected or withheld. Releases accepted such pools, and a Node sets its own addresses, so it could
otherwise take the routes away from another Node's Pods.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import replace
from itertools import chain, islice
from typing import Any, Final

import msgspec

from apis.antrea.ippools import Spec
from apis.ippools import PoolRange
from apis.kubernetes.core import Node
from apiserver.admission import AdmissionRequest, Handler, Verdict
from client.errors import ApiError, ConnectionFailed
from client.leaderelection.leader_tasks import Work
from client.resources import NODES, SERVICE_CIDRS
from controller.core.context import Controller
from controller.core.feature import Feature
from controller.core.informers.inputs import Key
from controller.core.informers.tables import Table, Value
from controller.core.informers.watches import Watches
from controller.core.providers import OverlapChecker
from controller.features.overlaps import ranges
from controller.features.overlaps.ranges import NodeRanges, Owned
from runtime import health
from runtime.workqueue import ReconcileLoop

COMPONENT: Final = "address-overlap"
RESYNC: Final = 60.0  # seconds; ServiceCIDRs and edits of pools do not trigger a check
LIST_TIMEOUT: Final = 1.0  # seconds; kube-apiserver waits 5 for a webhook, and the pool's own rules take 2
SHOWN: Final = 3  # overlaps of each sort

_POOL_EFFECT: Final = "so an address can have two owners"
_POOL_REMEDY: Final = "Replace the pool with one whose ranges are not in use."
_NODE_EFFECT: Final = "so other Nodes may route that Node's traffic to Pods"
_NODE_REMEDY: Final = "Change the address, or register the first Node again with another Pod CIDR."


class _Pool(msgspec.Struct):
    """The ranges of an IPPool or ExternalIPPool."""

    spec: Spec = Spec()


class _ServiceCIDRSpec(msgspec.Struct):
    cidrs: list[str] = []


class _ServiceCIDR(msgspec.Struct):
    spec: _ServiceCIDRSpec


class _ServiceCIDRs(msgspec.Struct):
    items: list[_ServiceCIDR]


class Overlaps(Feature, OverlapChecker):
    def __init__(self, controller: Controller) -> None:
        super().__init__(controller)
        self._nodes: dict[str, NodeRanges] = {}
        self._pools: dict[Table[Any], Callable[[Any], Iterable[PoolRange]]] = {}
        self._service_cidrs: list[str] = []
        self._found: list[health.Finding] = []
        self._loop = ReconcileLoop(
            COMPONENT, self._check, resync=RESYNC, cooldown=5.0, severity=health.Severity.WARNING
        )

    def add_watches(self, watches: Watches) -> None:
        watches.also(NODES, self._on_node)

    def _on_node(self, key: Key, node: Node | None) -> None:
        old = self._nodes.pop(key[1], None)
        if node is not None:
            self._nodes[key[1]] = NodeRanges.of(node)
        if old != self._nodes.get(key[1]):
            self._loop.trigger()

    def _on_pool(self, _key: Key, old: object, new: object) -> None:
        if old is None or new is None:  # most updates are allocations
            self._loop.trigger()

    def _pool_ranges(self, table: Table[Any]) -> Iterator[Owned]:
        pools = {name: self._pools[table](pool) for (_, name), pool in list(table.heard.items())}
        return ranges.pool_ranges(table.kind, pools)

    def check_pools(
        self, pools: Table[Value], ranges_of: Callable[[Value], Iterable[PoolRange]], handler: Handler
    ) -> Handler:
        self._pools[pools] = ranges_of

        async def warn(request: AdmissionRequest, pending: Verdict | Awaitable[Verdict]) -> Verdict:
            verdict = pending if isinstance(pending, Verdict) else await pending
            if not (verdict.allowed and request.object):
                return verdict
            await self._read_service_cidrs()
            found = await asyncio.to_thread(self._warnings, request.kind.kind, request.name, request.object)
            return replace(verdict, warnings=[*verdict.warnings, *found])

        return lambda request: warn(request, handler(request))

    def _warnings(self, kind: str, name: str, pool: msgspec.Raw) -> list[str]:
        try:
            written = msgspec.json.decode(pool, type=_Pool).spec.ranges()
        except (msgspec.DecodeError, UnicodeError):
            return []
        others = (self._pool_ranges(table) for table in self._pools if table.kind != kind)
        cluster = self._cluster(name_nodes=False)  # the webhook's clients are not authenticated
        found = ranges.overlaps(ranges.pool_ranges(kind, {name: written}), chain(cluster, *others))
        return [f"the {each}, {_POOL_EFFECT}" for each in islice(found, SHOWN)]

    def leader_tasks(self) -> Mapping[str, Work]:
        return {COMPONENT: self._run}

    async def _run(self) -> None:
        await self.controller.pump.synced.wait()
        self._found = []
        with health.reporting(lambda: self._found), ExitStack() as subscriptions:
            for table in self._pools:
                subscriptions.enter_context(table.subscribed(self._on_pool))
            await self._loop.run()

    async def _check(self) -> None:
        if any(table.heard for table in self._pools):
            await self._read_service_cidrs()
        self._found = await asyncio.to_thread(lambda: list(self._findings()))

    def _findings(self) -> Iterator[health.Finding]:
        nodes = self._nodes.copy()
        found = ranges.overlaps(ranges.pod_cidrs(nodes), ranges.node_addresses(nodes))
        yield from _as_findings(found, _NODE_EFFECT, _NODE_REMEDY)
        earlier: list[Owned] = []
        for table in self._pools:
            own = list(self._pool_ranges(table))
            found = ranges.overlaps(own, chain(self._cluster(), earlier))
            yield from _as_findings(found, _POOL_EFFECT, _POOL_REMEDY)
            earlier += own

    def _cluster(self, name_nodes: bool = True) -> Iterator[Owned]:
        """Yield the ranges of Services and Pods."""
        ipam = self.controller.settings.config.node_ipam
        yield from ranges.described("Service range", self._service_cidrs)
        yield from ranges.pod_cidrs(self._nodes.copy(), name_nodes)
        if ipam.enable_node_ipam:
            yield from ranges.described("Service range", (ipam.service_cidr, ipam.service_cidr_v6))
            yield from ranges.described("Pod range", ipam.cluster_cidrs)

    async def _read_service_cidrs(self) -> None:
        """Keep the last list if the request fails. Kubernetes has no ServiceCIDRs before 1.33."""
        with suppress(ApiError, ConnectionFailed, msgspec.DecodeError):
            response = await self.controller.kube.request("GET", SERVICE_CIDRS.path(), timeout=LIST_TIMEOUT)
            listed = msgspec.json.decode(response.body, type=_ServiceCIDRs).items
            self._service_cidrs = [cidr for each in listed for cidr in each.spec.cidrs]


def _as_findings(overlaps: Iterable[str], effect: str, remedy: str) -> Iterator[health.Finding]:
    for each in islice(overlaps, SHOWN):
        yield health.Finding(COMPONENT, f"The {each}, {effect}.", remedy, health.Severity.WARNING)

"""Keep a Gateway for each usable annotated Node, and evaluate the agents' reports. This needs no leader."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from functools import partial
from ipaddress import IPv4Network, collapse_addresses

from apis.multicluster import details, names
from apis.multicluster.details import (
    MAX_GATEWAYS,
    MAX_POD_CIDRS,
    ClusterDetails,
    GatewayDetails,
    GatewayReport,
)
from client.resources import GATEWAYS, NODES
from computation.clusterset import liveness
from computation.clusterset.peers import Cluster, Networks
from multicluster.member.context import Member
from multicluster.member.discovery import Node, discover_service_cidr, read_node
from multicluster.store import annotations_of, reconcile_loop
from runtime import log

logger = log.get(__name__)

CONFIRM_SECONDS = 2.0  # for which a failure must last, so that all gateways have reported
REDISCOVER_SECONDS = 30.0


class _Failures:
    """Confirms failures after CONFIRM_SECONDS. Those found at startup count at once."""

    def __init__(self) -> None:
        self.confirmed: frozenset[str] = frozenset()
        self.pending = False
        self._due: dict[str, float] | None = None

    def update(self, failed: set[str]) -> None:
        now, old = time.monotonic(), self._due
        self._due = {name: now if old is None else old.get(name, now + CONFIRM_SECONDS) for name in failed}
        self.confirmed = frozenset(name for name, due in self._due.items() if due <= now)
        self.pending = self.confirmed != failed


class Gateways:
    """Describes this cluster in `local`, whose details list the elected gateway first."""

    def __init__(self, member: Member) -> None:
        self.local = Cluster(member.cluster_id)
        self.reachable: dict[str, bool] = {}  # by cluster ID; absent if not probed
        self.ready = asyncio.Event()
        self.listeners: list[Callable[[], None]] = []
        self._member = member
        self._nodes = member.cache(NODES, partial(read_node, member.config.gateway_ip_precedence))
        self._gateways = member.store(GATEWAYS, "Gateway", member.namespace)
        self._service_cidr = member.config.service_cidr
        self._elected = ""
        self._dead, self._unreachable = _Failures(), _Failures()
        self._problems: set[str] = set()
        self._loop = reconcile_loop("mc-gateways", self._evaluate)
        self._writer = reconcile_loop("mc-gateway-objects", self._write)
        self._chosen: list[Node] = []
        self._nodes.on_change(self._loop.trigger_now)
        self._gateways.on_change(self._loop.trigger_now)

    async def run(self) -> None:
        await self._nodes.wait_synced()
        await self._gateways.wait_synced()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._loop.run())
            await self.ready.wait()
            group.create_task(self._writer.run())

    async def _evaluate(self) -> float | None:
        if not self._service_cidr:
            self._service_cidr = await discover_service_cidr(self._member.kube, self._member.namespace)
        nodes, problems = list(self._nodes.objects.values()), set[str]()
        pods = await asyncio.to_thread(self._pod_ranges, nodes, problems)
        chosen = self._choose(nodes, problems)
        reports = self._read_reports(chosen, problems)
        for problem in sorted(problems - self._problems):
            logger.warning("%s", problem)
        self._problems = problems
        self._member.connection.report("GatewaysValid", "InvalidConfiguration", "; ".join(sorted(problems)))

        probed = liveness.reachability(reports)
        self._dead.update(liveness.dead_gateways(reports))
        self._unreachable.update({cluster for cluster, reached in probed.items() if not reached})
        self._chosen = sorted(chosen, key=self._rank)
        self._elected = self._chosen[0].name if chosen else ""
        self._writer.trigger_now()
        state = (
            self._describe(nodes, pods, reports),
            {each: each not in self._unreachable.confirmed for each in probed},
        )
        if state != (self.local, self.reachable):
            self.local, self.reachable = state
            for listener in self.listeners:
                listener()
        self.ready.set()
        if self._dead.pending or self._unreachable.pending:
            return CONFIRM_SECONDS / 4
        return None if self._service_cidr else REDISCOVER_SECONDS

    def _pod_ranges(self, nodes: list[Node], problems: set[str]) -> Networks:
        if configured := self._member.config.pod_cidrs:
            return tuple(map(IPv4Network, configured))
        ranges = tuple(collapse_addresses(cidr for node in nodes for cidr in node.pod_cidrs))
        if len(ranges) > MAX_POD_CIDRS:
            problems.add(
                f"Only the first {MAX_POD_CIDRS} Pod ranges of the Nodes are announced: set podCIDRs"
            )
        return ranges[:MAX_POD_CIDRS]

    def _choose(self, nodes: list[Node], problems: set[str]) -> list[Node]:
        if not self._service_cidr:
            problems.add("No Gateway is created, because the Service range is unknown: set serviceCIDR")
            return []
        problems.update(
            f"The Node {each.name} has {names.GATEWAY}={each.invalid_annotation!r}, which counts as true: "
            "set it to true or false"
            for each in nodes
            if each.invalid_annotation is not None
        )
        usable: list[Node] = []
        for node in sorted((each for each in nodes if each.candidate), key=self._rank):
            if not (node.internal_ip and node.gateway_ip):
                remedy = f"check its InternalIP, gatewayIPPrecedence and {names.GATEWAY_IP}"
                problems.add(f"The Node {node.name} lacks the IPv4 addresses for a Gateway: {remedy}")
            elif len(usable) < MAX_GATEWAYS:
                usable.append(node)
            else:
                problems.add(f"Only {MAX_GATEWAYS} of the Nodes with {names.GATEWAY} become Gateways")
        return usable

    def _rank(self, node: Node) -> tuple[bool, bool, bool, str]:
        """The elected gateway stays while it lives, because a change resets translated connections."""
        gateway = self._gateways.document(node.name)
        elected = node.name == self._elected if self._elected else names.ELECTED in annotations_of(gateway)
        return gateway is None, node.name in self._dead.confirmed, not elected, node.name

    def _read_reports(self, nodes: list[Node], problems: set[str]) -> dict[str, GatewayReport]:
        reports = {}
        for node in nodes:
            try:
                if report := details.gateway_report(annotations_of(self._gateways.document(node.name))):
                    reports[node.name] = report
            except ValueError as error:
                problems.add(f"Ignoring the report of the Gateway {node.name}: {error}")
        return reports

    def _describe(self, nodes: list[Node], pods: Networks, reports: dict[str, GatewayReport]) -> Cluster:
        tunnel = reports.get(self._elected) or next(iter(reports.values()), GatewayReport())
        gateways = tuple(
            GatewayDetails(each.name, each.gateway_ip, self._public_key(each)) for each in self._chosen
        )
        return Cluster(
            self._member.cluster_id,
            services=(IPv4Network(self._service_cidr),) if self._service_cidr else (),
            pods=pods,
            announced_pods=pods if self._member.config.pod_cidrs else (),
            hosts=tuple(address for node in nodes for address in node.addresses),
            public_keys=frozenset(each.public_key for each in gateways if each.public_key),
            details=ClusterDetails(
                tunnel_type=tunnel.tunnel_type,
                tunnel_port=tunnel.tunnel_port,
                mtu=tunnel.mtu,
                encryption=tunnel.encryption,
                pod_cidrs=tuple(map(str, pods)),
                gateways=gateways,
            ),
        )

    def _public_key(self, node: Node) -> str:
        """An oversized key from one agent must not invalidate the whole cluster's export."""
        key = str((self._gateways.document(node.name) or {}).get("wireGuard", {}).get("publicKey", ""))
        return key if len(key) <= 44 else ""

    async def _write(self) -> None:
        chosen = self._chosen
        for name in {each.name for each in self._gateways.objects.values()} - {each.name for each in chosen}:
            await self._gateways.delete(name)
        for node in chosen:
            annotations = {names.ELECTED: "true" if node is chosen[0] else None}
            await self._gateways.apply(
                {
                    "metadata": {"name": node.name, "annotations": annotations},
                    "gatewayIP": node.gateway_ip,
                    "internalIP": node.internal_ip,
                    "serviceCIDR": self._service_cidr,
                }
            )

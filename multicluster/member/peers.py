"""Export this cluster's ClusterInfo, and import those of the other members with the path to each.

A member without a gateway exports no ClusterInfo. Its import stays, without a path, for as long as the leader
has its MemberClusterAnnounce, so that agents keep dropping the packets for its ranges.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from ipaddress import IPv4Network

from apis.multicluster import details, guarded, names, stretched
from client.informer import Index
from client.resources import CLUSTER_INFO_IMPORTS, MEMBER_CLUSTER_ANNOUNCES
from computation.clusterset.peers import NO_GATEWAY, Cluster, Decision, Networks, decide, parse_cluster
from computation.clusterset.routes import Routes
from multicluster.conditions import condition, with_times
from multicluster.member.context import Member
from multicluster.member.exporter import Exporter
from multicluster.member.gateways import Gateways
from multicluster.sources import parse_cluster_export
from multicluster.store import Document, Snapshot, annotations_of, reconcile_loop, work_queue
from runtime import health, log

logger = log.get(__name__)

Plan = Mapping[str, tuple[Document, Decision]]  # ClusterInfoImports by name
_LIMIT_RANGES = (
    f"List the ranges that members may use in allowedPeerCIDRs of {names.CONTROLLER} "
    "(docs/tasks/multicluster-gateways.md#accepted-traffic)."
)


class Peers:
    def __init__(self, member: Member, gateways: Gateways) -> None:
        self.routes: Routes | None = None  # None until the leader's exports are known
        self.unreachable: set[str] = set()
        self.listeners: list[Callable[[], None]] = []
        self._member = member
        self._gateways = gateways
        self._imports = member.store(CLUSTER_INFO_IMPORTS, "ClusterInfoImport", member.namespace)
        self._exporter = Exporter(member, names.KIND_CLUSTER_INFO)
        self._loop = reconcile_loop("mc-peers", self._evaluate)
        self._queue = work_queue("mc-clusterinfo-imports", self._write)
        self._exports = Index(member.exports, self._peer_id, lambda _: self._loop.trigger_now())
        self._announces = member.store(
            MEMBER_CLUSTER_ANNOUNCES, "MemberClusterAnnounce", member.leader_namespace, member.leader
        )
        self._announces.on_change(self._on_announces)
        self._plan: Plan = {}
        self._planned = asyncio.Event()
        self._imports.on_event(lambda changed: self._queue.add(changed.name))
        gateways.listeners.append(self._on_local_change)

    async def run(self) -> None:
        await self._imports.wait_synced()
        await self._gateways.ready.wait()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._queue.run())
            group.create_task(health.keep_reporting(self._findings))
            await self._member.wait_synced()
            if not self._imports.objects:  # no tunnel exists yet
                self._member.joining.set()
                await self._member.may_connect.wait()
            group.create_task(self._loop.run())
            await self._planned.wait()
            group.create_task(self._exporter.run())

    def _findings(self) -> Iterator[health.Finding]:
        for _, decision in self._plan.values():
            if decision.warning:
                yield health.Finding("mc-ranges", decision.warning, _LIMIT_RANGES, health.Severity.WARNING)

    def _peer_id(self, export: Snapshot) -> str | None:
        if (
            export.kind != names.KIND_CLUSTER_INFO
            or export.deleting
            or export.cluster_id == self._member.cluster_id
        ):
            return None
        return export.cluster_id if export.name == names.cluster_info_name(export.cluster_id) else None

    def _is_member(self, imported: Document) -> bool:
        """Return whether an import's cluster is still a member. Deleting the import ends a guard early."""
        cluster_id = _cluster_id(imported)
        if cluster_id in self._exports.groups:
            return True
        if not self._imports.get(names.cluster_info_name(cluster_id)):
            return False
        announce = self._announces.get(names.announce_name(cluster_id))
        return not announce.deleting if announce else not self._announces.synced

    def _on_announces(self) -> None:
        if not all(self._is_member(imported) for imported, _ in self._plan.values()):
            self._loop.trigger_now()

    def _on_local_change(self) -> None:
        self._loop.trigger_now()
        self._queue_all()
        unreachable = {cluster for cluster, reached in self._gateways.reachable.items() if not reached}
        if unreachable != self.unreachable:
            logger.info("Clusters that no gateway reaches: %s", ", ".join(sorted(unreachable)) or "none")
            self.unreachable = unreachable
            self._notify()

    def _queue_all(self) -> None:
        for name in {*self._plan, *(each.name for each in self._imports.objects.values())}:
            self._queue.add(name)

    def _notify(self) -> None:
        for listener in self.listeners:
            listener()

    async def _evaluate(self) -> None:
        allowed = tuple(map(IPv4Network, self._member.config.allowed_peer_cidrs))
        local = replace(self._gateways.local, allowed=allowed)
        exports = [self._exports[each][0] for each in self._exports.groups]
        if self._planned.is_set():
            in_use = [document for document, _ in self._plan.values()]
        else:
            in_use = [each.document() for each in self._imports.objects.values()]
        in_use = list(filter(self._is_member, in_use))
        plan, routes = await asyncio.to_thread(
            _plan, local, exports, in_use, self._member.config.exports_pod_ips
        )
        if plan != self._plan:
            self._loop.trigger_now()  # a range that one peer has released may let another in
        for name, (_, decision) in plan.items():
            if decision.path == names.REFUSED and plan[name] != self._plan.get(name):
                logger.warning("Refusing %s: %s", name, decision.message)
        self._plan = plan
        self._export(local)
        self._planned.set()
        self._queue_all()
        if routes != self.routes:
            self.routes = routes
            self._notify()

    def _export(self, local: Cluster) -> None:
        name = names.cluster_info_name(local.id)
        if not (local.details and local.details.gateways):
            self._exporter.withdraw(name)
            return
        gateways = local.details.gateways
        info: Document = {
            "clusterID": local.id,
            "serviceCIDR": str(local.services[0]),
            "gatewayInfos": [{"gatewayIP": each.gateway_ip} for each in gateways],
        }
        if local.announced_pods:
            info["podCIDRs"] = list(map(str, local.announced_pods))
        if gateways[0].public_key:
            info["wireGuard"] = {"publicKey": gateways[0].public_key}
        unusable = {
            peer["spec"]["clusterID"]: each.unusable for peer, each in self._plan.values() if each.unusable
        }
        annotations = {
            names.CLUSTER_DETAILS: details.encode(local.details),
            names.UNUSABLE_PATHS: details.encode(unusable) if unusable else None,
        }
        self._exporter.declare(
            name, {"name": local.id, "namespace": self._member.namespace, "clusterInfo": info}, annotations
        )

    async def _write(self, name: str) -> None:
        if name in self._plan:
            desired, decision = self._plan[name]
            if decision.reason == NO_GATEWAY and not self._is_member(desired):
                self._loop.trigger_now()
                return
            accepted = condition(
                "Accepted", decision.path != names.REFUSED, decision.reason, decision.message
            )
            await self._write_status(await self._imports.apply(desired), [accepted])
        elif self._planned.is_set():
            await self._imports.delete(name)
        elif current := self._imports.document(name):  # the leader is away
            old = current.get("status", {}).get("conditions", ())
            await self._write_status(current, [each for each in old if each.get("type") == "Accepted"])

    async def _write_status(self, current: Document, conditions: list[Document]) -> None:
        reached = self._gateways.reachable.get(current.get("spec", {}).get("clusterID"))
        reason, message = {
            True: ("ProbesAnswered", "A gateway reaches the cluster."),
            False: ("ProbesUnanswered", "No gateway reaches the cluster, so its endpoints are not used."),
            None: ("NotProbed", "No gateway has probed the cluster."),
        }[reached]
        if missing := _missing_for_tunnel(self._gateways.local, current):
            reached, reason, message = False, stretched.NO_TUNNEL, f"{missing}, so Nodes drop its packets."
        conditions = [*conditions, condition("Reachable", reached, reason, message)]
        await self._imports.set_status(current, {"conditions": with_times(current.get("status"), conditions)})


def _missing_for_tunnel(local: Cluster, imported: Document) -> str:
    """Return why agents have no tunnel to an accepted cluster, or ""."""
    spec, annotations = imported.get("spec", {}), annotations_of(imported)
    if annotations.get(names.PATH) == names.REFUSED:
        return ""
    if not (local.details and local.details.gateways):
        return "No local Gateway leads to the cluster"
    if local.details.encryption != "wireGuard" or (spec.get("wireGuard") or {}).get("publicKey"):
        return ""
    with suppress(ValueError):
        if annotations.get(names.PATH) == names.DIRECT and parse_cluster(spec, annotations).public_keys:
            return ""
    return "The cluster's gateways have no WireGuard key"


def _cluster_id(imported: Document) -> str:
    return str(imported.get("spec", {}).get("clusterID", ""))


def _plan(
    local: Cluster, exports: list[Snapshot], in_use: list[Document], pod_endpoints: bool
) -> tuple[Plan, Routes]:
    accepted, peers, specs, invalid = [], {}, {}, {}
    ranges: dict[str, Networks] = {each.cluster_id: () for each in exports}
    for document in in_use:
        annotations = annotations_of(document)
        path = annotations.get(names.PATH, names.TRANSLATED)
        with suppress(ValueError):
            ranges[_cluster_id(document)] = guarded.decode(annotations)
        with suppress(ValueError):
            peer = parse_cluster(document.get("spec", {}), annotations)
            accepted.append((peer, path))
            ranges[peer.id] = ranges.get(peer.id) or peer.ranges(path)  # older imports lack the annotation
    for export in exports:
        try:
            peers[export.cluster_id] = parse_cluster_export(export)
            specs[export.cluster_id] = export.document()["spec"]["clusterInfo"]
        except ValueError as error:
            invalid[export.cluster_id] = f"The ResourceExport {export.name} is invalid: {str(error)[:300]}."
    decisions = decide(local, peers.values(), accepted, pod_endpoints, ranges)
    for name, message in invalid.items():
        decisions[name] = replace(decisions[name], reason="InvalidExport", message=message)
    plan = {}
    for name, decision in decisions.items():
        imported = _import(specs.get(name, {"clusterID": name}), peers.get(name), decision)
        plan[imported["metadata"]["name"]] = imported, decision
    return plan, Routes.build(local, decisions, pod_endpoints)


def _import(spec: Document, peer: Cluster | None, decision: Decision) -> Document:
    spec.pop("podCIDRs", None)
    if peer and peer.announced_pods and set(peer.announced_pods) <= set(decision.ranges):
        spec["podCIDRs"] = list(map(str, peer.announced_pods))
    annotations = {
        names.PATH: decision.path,
        guarded.ANNOTATION: guarded.encode(decision.guarded),
        names.CLUSTER_DETAILS: details.encode(peer.details) if peer and peer.details else None,
    }
    name = names.cluster_info_name(spec["clusterID"])
    return {"metadata": {"name": name, "annotations": annotations}, "spec": spec}

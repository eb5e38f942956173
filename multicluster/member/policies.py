"""Create replicated ClusterNetworkPolicies in this cluster, and report the result to the leader.

A failed update leaves the previous copy in force. Reports have their own queue, so that copies are still
repaired while the leader is unreachable.
"""

from __future__ import annotations

import asyncio

from apis.antrea.tiers import tier_name
from apis.kubernetes.enforcement import ANNOTATIONS
from apis.multicluster import names
from client.errors import ApiError
from client.events import Subject
from client.informer import Index
from client.resources import CLUSTER_POLICIES, EVENTS, RESOURCE_IMPORTS, TIERS
from multicluster.conditions import cluster_status, condition
from multicluster.member.context import Member
from multicluster.store import Document, Snapshot, annotations_of, work_queue
from runtime import health, log
from runtime.clock import stamp

logger = log.get(__name__)

FAILED = "ACNPImportFailed"
REALIZE_SECONDS = 60.0  # a joining member that waits longer for its policies reports a health finding


def _copy_name(found: Snapshot) -> str | None:
    if found.kind != names.KIND_POLICY:
        return None
    return f"{names.DERIVED_PREFIX}{found.document()['spec'].get('name', '')}"


def _realized(policy: Document) -> Document:
    status = policy.get("status") or {}
    current = status.get("observedGeneration") == policy["metadata"].get("generation")
    phase = status.get("phase", "Pending") if current else "Pending"
    if phase == "Realizing" and any(
        each.get("type") == "RealizationFailure" and each.get("status") == "True"
        for each in status.get("conditions") or ()
    ):
        phase = "Failed"  # a slow Node must not hide the failure of another
    return condition("Realized", phase == "Realized", phase)


def _obstacle(name: str, conditions: list[Document] | None) -> str:
    """Return why a copy is not realized."""
    match conditions:
        case [{"message": message}]:
            return str(message)
        case [_, {"reason": "Realizing"}]:
            return (
                f"some Nodes have not realized {name}: antctl status names them. "
                "Repair their agents, or delete Nodes that no longer run"
            )
        case [_, {"reason": phase}]:
            return f"ACNP {name} is {phase}: check its status, and that antrea-controller runs"
    return f"ACNP {name} has not been created yet"


class PolicyImports:
    def __init__(self, member: Member) -> None:
        self._member = member
        self._policies = member.store(CLUSTER_POLICIES, "ClusterNetworkPolicy")
        self._tiers = member.cache(TIERS, lambda _: True)
        self._queue = work_queue("mc-import-policies", self._reconcile)
        self._reports = work_queue("mc-report-policies", self._report)
        self._imports = Index(member.imports, _copy_name, self._queue.add)
        self._conditions: dict[str, list[Document]] = {}
        self._written: dict[str, tuple[Document, Document]] = {}  # each spec before and after admission
        self._progress = asyncio.Event()
        self._policies.on_event(self._on_policy)
        self._tiers.on_change(self._on_tiers)

    async def run(self) -> None:
        await self._member.wait_synced()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._allow_connecting())
            await self._policies.wait_synced()
            await self._tiers.wait_synced()
            group.create_task(self._queue.run())
            group.create_task(self._reports.run())

    async def _allow_connecting(self) -> None:
        """Hold back a joining member's tunnels, so that no packet arrives before its policy."""
        await self._member.joining.wait()
        outage = health.Outage(REALIZE_SECONDS)
        with health.reporting(outage.findings):
            while unrealized := self._unrealized():
                obstacles = "; ".join(_obstacle(name, self._conditions.get(name)) for name in unrealized)
                problem = f"Not connected to other clusters: {obstacles}"
                self._set_ready(problem)
                outage.update(health.Finding("mc-policies", f"{problem}.", "antctl mc status"))
                self._progress.clear()
                await self._progress.wait()
        self._set_ready("")
        self._member.may_connect.set()

    def _set_ready(self, problem: str) -> None:
        self._member.connection.report("Ready", "PoliciesNotRealized", problem)

    def _unrealized(self) -> list[str]:
        realized = condition("Realized", True, "Realized")
        return [name for name in self._imports.groups if realized not in self._conditions.get(name, ())]

    def _on_policy(self, policy: Snapshot) -> None:
        if policy.name.startswith(names.DERIVED_PREFIX):
            self._queue.add(policy.name)

    def _on_tiers(self) -> None:
        for name in self._imports.groups:
            self._queue.add(name)

    async def _reconcile(self, name: str) -> None:
        current, cluster = self._policies.document(name), self._member.cluster_id
        is_local = current is not None and names.IMPORTED_ACNP not in annotations_of(current)
        if not self._imports[name]:
            self._conditions.pop(name, None)
            self._written.pop(name, None)
            self._progress.set()
            if not is_local:
                await self._policies.delete(name)
            return
        source = self._imports[name][0].document()
        spec = source["spec"].get("clusternetworkpolicy") or {}
        if is_local:
            self._fail(name, f"ACNP {name} already exists in importing cluster {cluster}: rename one of them")
        elif (tier := tier_name(spec.get("tier", ""))) not in self._tiers.objects:
            self._fail(name, f"ACNP Tier {tier} does not exist in importing cluster {cluster}")
        else:
            await self._write(name, spec, {key: annotations_of(source).get(key) for key in ANNOTATIONS})

    async def _write(self, name: str, spec: Document, annotations: Document) -> None:
        metadata = {"name": name, "annotations": {names.IMPORTED_ACNP: "true", **annotations}}
        requested, admitted = self._written.get(name, (spec, spec))
        try:
            policy = await self._policies.apply(
                {"metadata": metadata, "spec": admitted if requested == spec else spec}
            )
        except ApiError as error:
            self._fail(
                name, f"Importing cluster {self._member.cluster_id} rejected ACNP {name}: {error.message}"
            )
            raise
        self._written[name] = spec, policy["spec"]
        self._conditions[name] = [condition("Succeeded", True), _realized(policy)]
        self._progress.set()
        self._reports.add(name)

    def _fail(self, name: str, message: str) -> None:
        self._conditions[name] = [condition("Succeeded", False, FAILED, message)]
        self._progress.set()
        self._reports.add(name)

    async def _report(self, name: str) -> None:
        member = self._member
        await member.connection.connected.wait()
        if not (conditions := self._conditions.get(name)) or not self._imports[name]:
            return
        source = self._imports[name][0].document()
        entries = (source.get("status") or {}).get("clusterStatuses") or []
        own = cluster_status(source.get("status"), member.cluster_id, *conditions)
        if own not in entries:
            others = [each for each in entries if each.get("clusterID") != member.cluster_id]
            await member.imports.set_status(source, {"clusterStatuses": [*others, own]})
            if message := conditions[0].get("message"):
                await self._warn(source["metadata"], message)

    async def _warn(self, source: Document, message: str) -> None:
        """Create a core Event, because Antrea's role for members does not allow events.k8s.io."""
        name, namespace = source["name"], source["namespace"]
        subject = Subject(RESOURCE_IMPORTS.api_version, "ResourceImport", name, source["uid"], namespace)
        event = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"generateName": f"{name}-"},
            "involvedObject": subject.reference,
            "type": "Warning",
            "reason": FAILED,
            "message": message,
            "source": {"component": names.CONTROLLER},
            "firstTimestamp": stamp(),
            "lastTimestamp": stamp(),
        }
        await self._member.leader.create(EVENTS.path(namespace=namespace), event)

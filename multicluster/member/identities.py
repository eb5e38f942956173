"""Export the label identities of this cluster's Pods, and import those of the whole ClusterSet."""

from __future__ import annotations

import asyncio
import sys
from collections import Counter

import msgspec

from apis.kubernetes import codec
from apis.multicluster import names
from apis.multicluster.identities import join_labels, normalized_label
from apis.multicluster.stretched import MAX_LABEL_LENGTH, is_label
from client.resources import LABEL_IDENTITIES, PODS
from multicluster.member.context import Member
from multicluster.member.exporter import Exporter
from multicluster.store import Snapshot, labels_of, work_queue
from runtime import log
from runtime.pace import paced

logger = log.get(__name__)


def _pod_labels(raw: bytes | msgspec.Raw) -> str | None:
    """Return the Pod's part of its normalized label, even while it is pending. None: it needs no identity."""
    pod = codec.PODS.object(raw)
    if pod.spec.host_network or pod.status.phase in ("Succeeded", "Failed"):
        return None
    return sys.intern(join_labels(pod.metadata.labels or {}))


class IdentityExports:
    def __init__(self, member: Member) -> None:
        self._member = member
        self._exporter = Exporter(member, names.KIND_LABEL_IDENTITY)
        self._queue = work_queue("mc-pod-identities", self._reconcile, workers=1)
        self._counts: dict[str, Counter[str]] = {}  # Pods by Namespace and labels
        # By Namespace: its part of the normalized labels, and the Pods' parts that are exported with it.
        self._declared: dict[str, tuple[str, set[str]]] = {}
        self._pods = None
        if member.config.enable_stretched_network_policy:
            self._pods = member.cache(PODS, _pod_labels)
            self._pods.on_object(self._on_pod)
            member.namespaces.on_event(lambda namespace: self._queue.add(namespace.name))

    async def run(self) -> None:
        if self._pods is not None:
            await self._pods.wait_synced()
            await self._member.namespaces.wait_synced()
        async for namespace in paced(list(self._counts)):
            await self._reconcile(namespace)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._queue.run())
            group.create_task(self._exporter.run())

    def _on_pod(self, key: str, old: str | None, new: str | None) -> None:
        namespace = key.partition("/")[0]
        counts = self._counts.setdefault(namespace, Counter())
        if new is not None:
            counts[new] += 1
        if old is not None:
            counts[old] -= 1
            if not counts[old]:
                del counts[old]
        if not counts:
            del self._counts[namespace]
        self._queue.add(namespace)

    async def _reconcile(self, name: str) -> None:
        namespace, cluster_id = self._member.namespaces.document(name), self._member.cluster_id
        prefix = normalized_label(labels_of(namespace), {})
        parts = set(self._counts.get(name, ()) if namespace else ())
        old_prefix, old_parts = self._declared.pop(name, ("", set()))
        if parts:
            self._declared[name] = prefix, parts
        unchanged = parts & old_parts if prefix == old_prefix else set()
        async for label in paced(prefix + part for part in parts - unchanged):
            if is_label(label):
                spec = {"labelIdentity": {"normalizedLabel": label}}
                self._exporter.declare(names.identity_export_name(cluster_id, label), spec)
            else:
                logger.warning(
                    "A Pod in Namespace %s gets no label identity: its and the Namespace's labels exceed %d "
                    "characters. Remove some of them",
                    name,
                    MAX_LABEL_LENGTH,
                )
        async for part in paced(old_parts - unchanged):
            self._exporter.withdraw(names.identity_export_name(cluster_id, old_prefix + part))


class IdentityImports:
    def __init__(self, member: Member) -> None:
        self._member = member
        self._local = member.store(LABEL_IDENTITIES, "LabelIdentity")
        self._queue = work_queue("mc-import-identities", self._reconcile)
        self._local.on_event(lambda found: self._queue.add(found.name))
        member.imports.on_event(self._on_import)

    async def run(self) -> None:
        await self._local.wait_synced()
        await self._member.wait_synced()
        await self._queue.run()

    def _is_imported(self, found: Snapshot) -> bool:
        return found.kind == names.KIND_LABEL_IDENTITY and self._member.config.enable_stretched_network_policy

    def _on_import(self, found: Snapshot) -> None:
        if self._is_imported(found):
            self._queue.add(found.name)

    async def _reconcile(self, name: str) -> None:
        found = self._member.imports.get(name)
        if found and self._is_imported(found) and (spec := found.document()["spec"].get("labelIdentity")):
            await self._local.apply({"metadata": {"name": name}, "spec": spec})
        else:
            await self._local.delete(name)

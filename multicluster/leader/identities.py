"""Maintain one ResourceImport, with a unique ID, for each label identity that any member exports."""

from __future__ import annotations

from apis.multicluster import names
from apis.multicluster.identities import label_hash
from apis.multicluster.stretched import is_label
from client.informer import Index
from multicluster.leader.context import Leader
from multicluster.leader.identity_pool import IdentityPool
from multicluster.store import Document, Snapshot, work_queue
from runtime.pace import paced


def _payload(found: Snapshot | None) -> Document:
    if found is None or found.kind != names.KIND_LABEL_IDENTITY:
        return {}
    return found.document()["spec"].get("labelIdentity") or {}


def _import_name(export: Snapshot) -> str | None:
    label = _payload(export).get("normalizedLabel", "")
    return label_hash(label) if is_label(label) and not export.deleting else None


class Identities:
    def __init__(self, leader: Leader) -> None:
        self._leader = leader
        self._pool = IdentityPool(leader.kube, leader.namespace)
        self._queue = work_queue("mc-identities", self._reconcile)
        self._exports = Index(leader.exports, _import_name, self._queue.add)
        leader.imports.on_event(self._on_import)
        leader.sets.on_change(self._on_cluster_set)

    async def run(self) -> None:
        await self._leader.wait_synced()
        async for each in paced(list(self._leader.imports.objects.values())):
            self._pool.adopt(each.name, _payload(each).get("id", 0))
        await self._queue.run()

    def _on_import(self, found: Snapshot) -> None:
        if found.kind == names.KIND_LABEL_IDENTITY:
            self._queue.add(found.name)

    def _on_cluster_set(self) -> None:
        statuses = [each.document().get("status") or {} for each in self._leader.sets.objects.values()]
        connected = all(each.get("readyClusters") == each.get("totalClusters") for each in statuses)
        self._pool.set_all_connected(connected)

    async def _reconcile(self, name: str) -> None:
        imports, exports = self._leader.imports, self._exports[name]
        if not exports or not self._leader.config.enable_stretched_network_policy:
            if imports.get(name):
                await imports.delete(name)  # its deletion event queues the name again
            else:
                self._pool.release(name)
            return
        identity = {"label": _payload(exports[0])["normalizedLabel"], "id": await self._pool.allocate(name)}
        spec = {"kind": names.KIND_LABEL_IDENTITY, "labelIdentity": identity}
        await imports.apply({"metadata": {"name": name}, "spec": spec})

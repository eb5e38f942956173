"""Copy exported ClusterNetworkPolicies to ResourceImports. Of exports with one name, the oldest wins."""

from __future__ import annotations

from apis.kubernetes.enforcement import ANNOTATIONS
from apis.multicluster import names
from client.errors import ApiError
from client.informer import Index
from multicluster.leader.context import Leader
from multicluster.store import Document, Snapshot, annotations_of, work_queue


def _import_name(export: Snapshot) -> str | None:
    if export.kind != names.KIND_POLICY:
        return None
    return names.import_name("", export.document()["spec"].get("name", ""), names.KIND_POLICY)


def _is_complete(export: Snapshot) -> bool:
    spec = export.document()["spec"]
    return bool(spec.get("name") and spec.get("clusterNetworkPolicy"))


def _age(export: Snapshot) -> tuple[str, bool, str]:
    """Timestamps count whole seconds, so among equals the export that is in use comes first."""
    document = export.document()
    conditions = (document.get("status") or {}).get("conditions") or ()
    in_use = any(each.get("type") == "Succeeded" for each in conditions)
    return document["metadata"]["creationTimestamp"], not in_use, export.name


class Policies:
    def __init__(self, leader: Leader) -> None:
        self._leader = leader
        self._queue = work_queue("mc-policies", self._reconcile)
        self._exports = Index(leader.exports, _import_name, self._queue.add)
        leader.imports.on_event(self._on_import)
        leader.announces.on_object(self._on_announce)

    async def run(self) -> None:
        await self._leader.wait_synced()
        await self._leader.announces.wait_synced()
        await self._queue.run()

    def _on_import(self, found: Snapshot) -> None:
        if found.kind == names.KIND_POLICY:
            self._queue.add(found.name)

    def _on_announce(self, _: str, old: Snapshot | None, new: Snapshot | None) -> None:
        if new is None:
            for name in self._exports.groups:
                self._queue.add(name)

    async def _reconcile(self, name: str) -> None:
        exports = self._exports[name]
        live = [each for each in exports if not each.deleting]
        winner = min(filter(_is_complete, live), key=_age, default=None)
        problem = ""
        if winner is not None:
            problem = await self._write(name, winner.document())
        elif not live:  # an export that has become incomplete does not remove the policy
            await self._leader.imports.delete(name)
        for export in exports:
            if winner is None or not _is_complete(export):
                await self._leader.finish_export(export, "set spec.name and spec.clusterNetworkPolicy")
            else:
                conflict = f"the ResourceExport {winner.name} has the same spec.name; rename one of them"
                await self._leader.finish_export(export, problem if export is winner else conflict)

    async def _write(self, name: str, export: Document) -> str:
        """Write the import, and remove former members from its status. Return why it is invalid, if it is."""
        leader, source = self._leader, export["spec"]
        metadata = {
            "name": name,
            "annotations": {key: annotations_of(export).get(key) for key in ANNOTATIONS},
        }
        spec = {
            "kind": names.KIND_POLICY,
            "name": source["name"],
            "clusternetworkpolicy": source["clusterNetworkPolicy"],
        }
        try:
            current = await leader.imports.apply({"metadata": metadata, "spec": spec})
        except ApiError as error:
            if error.status != 422:
                raise
            return error.message
        entries = (current.get("status") or {}).get("clusterStatuses") or []
        kept = [
            each for each in entries if leader.announces.get(names.announce_name(each.get("clusterID", "")))
        ]
        if kept != entries:
            await leader.imports.set_status(current, {"clusterStatuses": kept})
        return ""

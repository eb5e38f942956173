"""Copy ClusterInfo exports to ResourceImports, for members that run Antrea."""

from __future__ import annotations

from apis.multicluster import names
from multicluster.leader.context import Leader
from multicluster.sources import parse_cluster_export
from multicluster.store import Snapshot, work_queue
from runtime import log

logger = log.get(__name__)


class ClusterInfoImports:
    def __init__(self, leader: Leader) -> None:
        self._leader = leader
        self._queue = work_queue("mc-leader-clusterinfo", self._reconcile)
        leader.exports.on_event(self._on_event)
        leader.imports.on_event(self._on_event)

    async def run(self) -> None:
        await self._leader.wait_synced()
        await self._queue.run()

    def _on_event(self, changed: Snapshot) -> None:
        if changed.kind == names.KIND_CLUSTER_INFO:
            self._queue.add(changed.name)

    async def _reconcile(self, name: str) -> None:
        imports, export = self._leader.imports, self._leader.exports.get(name)
        if export and not export.deleting and _is_valid(export):
            info = export.document()["spec"]["clusterInfo"]
            spec = {"kind": export.kind, "name": name, "namespace": export.namespace, "clusterinfo": info}
            await imports.apply({"metadata": {"name": name}, "spec": spec})
        elif (found := imports.get(name)) and found.kind == names.KIND_CLUSTER_INFO:
            await imports.delete(name)
        if export and export.deleting:
            await self._leader.finish_export(export)


def _is_valid(export: Snapshot) -> bool:
    try:
        parse_cluster_export(export)
    except ValueError as error:
        logger.warning("Ignoring the ResourceExport %s: %.300s", export.name, error)
        return False
    return True

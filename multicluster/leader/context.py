"""The caches that the leader's components share."""

from __future__ import annotations

from apis.multicluster import names
from client.resources import CLUSTER_SETS, MEMBER_CLUSTER_ANNOUNCES, RESOURCE_EXPORTS, RESOURCE_IMPORTS
from client.rest import RestClient
from multicluster.conditions import condition, with_times
from multicluster.config import MultiClusterConfig
from multicluster.context import Context
from multicluster.store import Snapshot

_FAILURE = "ResourceExport can't be converged to ResourceImport"


class Leader(Context):
    def __init__(self, kube: RestClient, namespace: str, config: MultiClusterConfig) -> None:
        super().__init__(kube, namespace, config)
        self.sets = self.store(CLUSTER_SETS, "ClusterSet", namespace)
        self.announces = self.store(MEMBER_CLUSTER_ANNOUNCES, "MemberClusterAnnounce", namespace)
        self.exports = self.store(RESOURCE_EXPORTS, "ResourceExport", namespace)
        self.imports = self.store(RESOURCE_IMPORTS, "ResourceImport", namespace)

    async def wait_synced(self) -> None:
        await self.exports.wait_synced()
        await self.imports.wait_synced()

    async def finish_export(self, export: Snapshot, problem: str = "") -> None:
        """Set the export's condition, or release a deleted export. Call it once its import is up to date."""
        if export.deleting:
            await self.exports.remove_finalizers(export, *names.EXPORT_FINALIZERS)
            return
        if problem:  # Antrea reports a failure with the status False
            result = condition("Failure", False, "ConvergeFailure", f"{_FAILURE}: {problem}")
        else:
            result = condition("Succeeded", True)
        current = export.document()
        await self.exports.set_status(current, {"conditions": with_times(current.get("status"), [result])})

"""Write the ResourceImports of Services, for members that run Antrea.

They use Antrea's rule: the oldest export sets the ports, and an export with other ports is left out.
"""

from __future__ import annotations

from apis.multicluster import names
from apis.multicluster.names import KIND_ENDPOINTS, KIND_SERVICE, KIND_SERVICE_IMPORT
from client.informer import Index
from computation.clusterset.exports import (
    ExportedService,
    Port,
    Subject,
    Subsets,
    parse_endpoints,
    parse_service,
    subject_of,
)
from multicluster.conditions import cluster_status, condition
from multicluster.leader.context import Leader
from multicluster.store import Document, Snapshot, work_queue
from runtime.pace import paced


def _stem(export: Snapshot) -> str | None:
    """Return the start of the imports' names, which a-b/c and a/b-c share."""
    if export.kind not in (KIND_SERVICE, KIND_ENDPOINTS):
        return None
    spec = export.document()["spec"]
    return f"{spec.get('namespace', '')}-{spec.get('name', '')}"


def _plain_ports(service: ExportedService) -> list[Port]:
    return [Port(each.port, each.name, each.protocol) for each in service.ports]


class _Convergence:
    """Takes the exports of one name: Services by age, then Endpoints."""

    def __init__(self) -> None:
        self.subject: Subject = "", ""
        self.ports: list[Port] = []
        self.endpoints: dict[str, Subsets] = {}  # for each accepted cluster

    def add(self, export: Snapshot) -> None:
        """Raises ValueError if the export is left out."""
        document = export.document()
        subject = subject_of(document)
        if self.endpoints and subject != self.subject:
            raise ValueError(f"the Service {'/'.join(self.subject)} has taken the ResourceImport's name")
        if export.kind == KIND_SERVICE:
            ports = _plain_ports(parse_service(document))
            if not self.endpoints:
                self.subject, self.ports = subject, ports
            elif set(ports) != set(self.ports):
                raise ValueError(f"its ports differ from those of cluster {next(iter(self.endpoints))}")
            self.endpoints[export.cluster_id] = ()
        elif export.cluster_id not in self.endpoints:
            raise ValueError("the cluster's Service export is missing or has failed")
        else:
            subsets = parse_endpoints(document).subsets
            if {port.name for each in subsets for port in each.ports} - {port.name for port in self.ports}:
                raise ValueError("it has ports that the Service lacks")
            self.endpoints[export.cluster_id] = subsets


class ServiceImports:
    def __init__(self, leader: Leader) -> None:
        self._leader = leader
        self._queue = work_queue("mc-leader-services", self._reconcile)
        self._exports = Index(leader.exports, _stem, self._queue.add)
        leader.imports.on_event(self._on_import)

    async def run(self) -> None:
        await self._leader.wait_synced()
        await self._queue.run()

    def _on_import(self, changed: Snapshot) -> None:
        if changed.kind in (KIND_SERVICE_IMPORT, KIND_ENDPOINTS):
            self._queue.add(changed.name.rpartition("-")[0])

    async def _reconcile(self, stem: str) -> None:
        exports = sorted(
            self._exports[stem],
            key=lambda e: (
                e.kind != KIND_SERVICE,
                e.document()["metadata"]["creationTimestamp"],
                e.cluster_id,
            ),
        )
        result, problems = _Convergence(), {}
        async for export in paced(each for each in exports if not each.deleting):
            try:
                result.add(export)
            except ValueError as error:
                problems[export.name] = str(error)
        if result.ports:
            spec = {"type": "ClusterSetIP", "ports": [each.document() for each in result.ports]}
            embedded = {"metadata": {}, "spec": spec, "status": {}}
            await self._write(result, KIND_SERVICE, {"kind": KIND_SERVICE_IMPORT, "serviceImport": embedded})
            subsets = [each.document() for _, found in sorted(result.endpoints.items()) for each in found]
            endpoints = {"subsets": subsets} if subsets else {}
            await self._write(result, KIND_ENDPOINTS, {"kind": KIND_ENDPOINTS, "endpoints": endpoints})
        else:
            for kind in (KIND_ENDPOINTS, KIND_SERVICE):
                await self._leader.imports.delete(f"{stem}-{kind.lower()}")
        for export in exports:
            await self._leader.finish_export(export, problems.get(export.name, ""))

    async def _write(self, result: _Convergence, kind: str, payload: Document) -> None:
        namespace, name = result.subject
        metadata = {"name": names.import_name(namespace, name, kind)}
        written = await self._leader.imports.apply(
            {"metadata": metadata, "spec": {"name": name, "namespace": namespace, **payload}}
        )
        if written["metadata"].get("generation", 1) > 1:  # Antrea reports only updates
            succeeded = condition("Succeeded", True, message="update is successful")
            entries = [
                cluster_status(written.get("status"), each, succeeded) for each in sorted(result.endpoints)
            ]
            await self._leader.imports.set_status(written, {"clusterStatuses": entries})

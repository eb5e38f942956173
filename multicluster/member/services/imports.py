"""Import the Services of the ClusterSet by merging the members' exports.

Local endpoints never pass through the leader. If the process starts without the leader, the existing
EndpointSlices stand in for the exports, so local changes and failover still take effect.
"""

from __future__ import annotations

from contextlib import suppress

from apis.multicluster import names
from client.errors import ApiError
from client.informer import Index
from client.resources import Resource
from computation.clusterset.exports import ExportedEndpoints, Subject, Subsets
from computation.clusterset.merge import MergedService, map_ports, merge, select
from computation.clusterset.routes import Routes
from multicluster.conditions import condition, with_times
from multicluster.member.context import Member
from multicluster.member.peers import Peers
from multicluster.member.services import derived
from multicluster.member.services.caches import ServiceCaches
from multicluster.member.services.exports import ServiceExporter
from multicluster.member.services.local import read_ports
from multicluster.store import (
    Document,
    Snapshot,
    annotations_of,
    delete_if_present,
    labels_of,
    work_queue,
)
from runtime.pace import paced
from runtime.workqueue import Retry

_ENDPOINTS = Resource("", "v1", "endpoints")


def _is_imported(document: Document | None) -> bool:
    return names.IMPORTED_SERVICE in annotations_of(document)


class ServiceImporter:
    def __init__(self, member: Member, caches: ServiceCaches, peers: Peers, local: ServiceExporter) -> None:
        self._member = member
        self._caches = caches
        self._peers = peers
        self._local = local
        self._queue = work_queue("mc-service-imports", self._reconcile, workers=8)
        self._services = Index(caches.services, derived.subject_of_service, self._queue.add)
        self._slices = Index(caches.slices, derived.subject_of_slice, self._queue.add)
        caches.service_imports.on_event(lambda each: self._queue.add((each.namespace, each.name)))
        caches.namespaces.on_object(self._on_namespace)
        for source in (caches.exported_services, caches.exported_endpoints, local):
            source.listeners.append(self._queue.add)
        peers.listeners.append(self._queue_all)

    async def run(self) -> None:
        await self._local.ready.wait()
        await self._queue.run()

    def _on_namespace(self, name: str, _: Snapshot | None, new: Snapshot | None) -> None:
        if new and self._caches.namespaces.synced:
            for subject in self._caches.exported_services.by_subject:
                if subject[0] == name:
                    self._queue.add(subject)

    def _queue_all(self) -> None:
        for subject, exports in self._caches.exported_services.by_subject.items():
            if not self._peers.unreachable.isdisjoint(exports):  # these are losing traffic, so they go first
                self._queue.add(subject)
        imports = ((each.namespace, each.name) for each in self._caches.service_imports.objects.values())
        for subject in {
            *self._caches.exported_services.by_subject,
            *self._services.groups,
            *self._slices.groups,
            *imports,
        }:
            self._queue.add(subject)

    async def _reconcile(self, subject: Subject) -> None:
        namespace = self._caches.namespaces.get(subject[0])
        if namespace is None or namespace.deleting:
            return
        if self._peers.routes is None:
            await self._update_without_leader(subject)
        elif self._caches.exported_services[subject]:
            await self._import(subject, self._peers.routes)
        else:
            await self._remove(subject)

    async def _import(self, subject: Subject, routes: Routes) -> None:
        exports, offered = self._caches.exported_services[subject], self._caches.exported_endpoints[subject]
        merged = merge(exports.values())
        endpoints, notes = {}, []
        async for cluster in paced(sorted(exports.keys() - {self._member.cluster_id})):
            subsets, note = routes.usable(
                cluster,
                offered.get(cluster, ExportedEndpoints()).with_terminating(),
                merged.properties.headless,
            )
            endpoints[cluster] = map_ports(subsets, exports[cluster].ports, merged.ports)
            notes.append(
                f"No gateway reaches cluster {cluster}." if cluster in self._peers.unreachable else note
            )

        service, problem = await self._write_service(subject, merged)
        store = self._caches.service_imports
        cluster_ip = service["spec"].get("clusterIP", "") if service else ""
        imported = await store.apply(
            derived.service_import(subject, merged, cluster_ip, store.document(subject[1], subject[0]))
        )
        await self._write_slices(subject, imported, endpoints, has_service=service is not None)
        message = problem or " ".join(dict.fromkeys(filter(None, ["The Service is imported.", *notes])))
        ready = condition("Ready", not problem, "Pending" if problem else "Ready", message)
        status = {
            "clusters": [{"cluster": each} for each in sorted(merged.clusters)],
            "endpointSliceObjects": "Present",
            "conditions": with_times(imported.get("status"), [ready]),
        }
        await store.set_status(imported, status)
        if problem:
            raise Retry(cause=problem)

    async def _write_service(self, subject: Subject, merged: MergedService) -> tuple[Document | None, str]:
        """Return the derived Service if it exists, and the reason if it could not be written."""
        store, namespace, name = self._caches.services, subject[0], names.derived_name(subject[1])
        if current := store.document(name, namespace):
            if not (_is_imported(current) and self._services[subject]):
                return None, f"The name {name} belongs to another Service: delete or rename that one."
            if (current["spec"].get("clusterIP") == "None") != merged.properties.headless:
                await store.delete(name, namespace)  # clusterIP is immutable
                raise Retry
            if names.MCS_SERVICE_NAME not in labels_of(current):
                # Antrea has created it. Kubernetes would go on mirroring the outdated Endpoints.
                await delete_if_present(self._member.kube, _ENDPOINTS.path(name, namespace))
        try:
            return await store.apply(derived.service(subject, merged, current)), ""
        except ApiError as error:
            return current, f"The Service {name} cannot be written: {error.message}"

    async def _write_slices(
        self, subject: Subject, imported: Document, remote: dict[str, Subsets], has_service: bool
    ) -> None:
        endpoints, own = dict(remote), self._member.cluster_id
        prefers_local = annotations_of(imported).get(names.AFFINITY) == "local"
        if local := self._local.services.get(subject):
            endpoints[own] = map_ports(local.pods, local.ports, read_ports(imported["spec"]["ports"]))
            prefers_local |= local.prefers_local
        groups = select(endpoints, self._peers.unreachable - {own}, own if prefers_local else "")
        stale = {each.name for each in self._slices[subject]}
        async for desired in paced(derived.slices(imported, groups, has_service)):
            stale.discard(desired["metadata"]["name"])
            await self._caches.slices.apply(desired)
        for name in stale:
            await self._caches.slices.delete(name, subject[0])

    async def _update_without_leader(self, subject: Subject) -> None:
        imported = self._caches.service_imports.document(subject[1], subject[0])
        if not (imported and _is_imported(imported) and "spec" in imported):
            return
        remote: dict[str, Subsets] = {}
        for found in self._slices[subject]:
            document = found.document()
            if (cluster := labels_of(document).get(names.MCS_SOURCE_CLUSTER, "")) != self._member.cluster_id:
                with suppress(ValueError):  # edited by hand; the leader's exports will restore it
                    remote[cluster] = (*remote.get(cluster, ()), derived.stored_endpoints(document))
        await self._write_slices(subject, imported, remote, self._has_service(subject))

    def _has_service(self, subject: Subject) -> bool:
        return any(_is_imported(each.document()) for each in self._services[subject])

    async def _remove(self, subject: Subject) -> None:
        """Antrea marks only the Service as imported, so that goes last."""
        (namespace, name), imports = subject, self._caches.service_imports
        for found in self._slices[subject]:
            await self._caches.slices.delete(found.name, namespace)
        if self._has_service(subject) or _is_imported(imports.document(name, namespace)):
            await imports.delete(name, namespace)
        if self._has_service(subject):
            await self._caches.services.delete(names.derived_name(name), namespace)

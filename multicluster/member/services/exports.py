"""Turn ServiceExports into ResourceExports, and report the result in their conditions."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from apis.multicluster import names
from apis.multicluster.names import KIND_ENDPOINTS, KIND_SERVICE
from client.informer import Index
from computation.clusterset.exports import MAX_ENDPOINTS, Subject
from computation.clusterset.merge import merge
from multicluster.conditions import condition, with_times
from multicluster.member.context import Member
from multicluster.member.exporter import Exporter
from multicluster.member.services.caches import ServiceCaches
from multicluster.member.services.derived import SERVICE_NAME
from multicluster.member.services.local import (
    LocalService,
    NotExportable,
    endpoints_payload,
    read_service,
    service_payload,
)
from multicluster.store import Document, Snapshot, annotations_of, labels_of, work_queue
from runtime.pace import paced


def _service_of(endpoint_slice: Snapshot) -> Subject | None:
    name = labels_of(endpoint_slice.document()).get(SERVICE_NAME)
    return (endpoint_slice.namespace, name) if name else None


class ServiceExporter:
    def __init__(self, member: Member, caches: ServiceCaches) -> None:
        self.services: dict[Subject, LocalService] = {}  # the valid exports
        self.ready = asyncio.Event()  # `services` is complete
        self.listeners: list[Callable[[Subject], None]] = []
        self._member = member
        self._caches = caches
        self._invalid: dict[Subject, tuple[str, str]] = {}  # reason and message
        # a-b/c and a/b-c have the same export names. The first in each list has them.
        self._claimants: dict[str, list[Subject]] = {}
        self._queue = work_queue("mc-service-exports", self._reconcile, workers=1)
        self._statuses = work_queue("mc-service-export-status", self._write_status)
        self._exporters = {
            kind: Exporter(member, kind, self._on_result) for kind in (KIND_SERVICE, KIND_ENDPOINTS)
        }
        self._slices = Index(caches.slices, _service_of, self._queue_if_exported)
        caches.services.on_event(lambda each: self._queue_if_exported((each.namespace, each.name)))
        caches.service_exports.on_event(lambda each: self._queue.add((each.namespace, each.name)))
        caches.exported_services.listeners.append(self._statuses.add)

    async def run(self) -> None:
        await self._caches.wait_synced()
        exports = [
            (each.document(), each)
            async for each in paced(list(self._caches.service_exports.objects.values()))
        ]
        async for _, each in paced(sorted(exports, key=lambda pair: _precedence(pair[0]))):
            await self._reconcile((each.namespace, each.name))
        del exports
        self.ready.set()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._queue.run())
            group.create_task(self._statuses.run())
            for exporter in self._exporters.values():
                group.create_task(exporter.run())
            await self._member.wait_synced()
            for subject in self.services:
                self._statuses.add(subject)

    def _queue_if_exported(self, subject: Subject) -> None:
        if self._caches.service_exports.get(subject[1], subject[0]):
            self._queue.add(subject)

    def _name(self, subject: Subject, kind: str = KIND_SERVICE) -> str:
        return names.export_name(self._member.cluster_id, *subject, kind)

    def _on_result(self, export_name: str) -> None:
        for subject in self._claimants.get(f"{export_name.rpartition('-')[0]}-service", ()):
            self._statuses.add(subject)

    async def _reconcile(self, subject: Subject) -> None:
        namespace, name = subject
        export = self._caches.service_exports.document(name, namespace)
        service = self._caches.services.document(name, namespace)
        local = None
        self._invalid.pop(subject, None)
        if export and not export["metadata"].get("deletionTimestamp"):
            try:
                local = read_service(export, service, (each.document() for each in self._slices[subject]))
            except NotExportable as error:
                self._invalid[subject] = error.reason, str(error)
        before = self.services.pop(subject, None)
        if local and service:
            self._declare(subject, local, service)
        else:
            self._withdraw(subject)
        self._statuses.add(subject)
        if self.services.get(subject) != before:
            for listener in self.listeners:
                listener(subject)

    def _declare(self, subject: Subject, local: LocalService, service: Document) -> None:
        claimants = self._claimants.setdefault(self._name(subject), [])
        if subject not in claimants:
            claimants.append(subject)
        if claimants[0] != subject:
            message = f"The Service {'/'.join(claimants[0])} has the same ResourceExport name: rename one."
            self._invalid[subject] = "NameTaken", message
            return
        self.services[subject] = local
        for kind, (payload, extensions) in (
            (KIND_SERVICE, service_payload(local, service)),
            (KIND_ENDPOINTS, endpoints_payload(local, self._member.config.exports_pod_ips)),
        ):
            spec = {"namespace": subject[0], "name": subject[1], **payload}
            self._exporters[kind].declare(self._name(subject, kind), spec, extensions)

    def _withdraw(self, subject: Subject) -> None:
        claimants = self._claimants.pop(self._name(subject), [])
        if others := [each for each in claimants if each != subject]:
            self._claimants[self._name(subject)] = others
            self._queue.add(others[0])
        if claimants[:1] == [subject]:
            for kind, exporter in self._exporters.items():
                exporter.withdraw(self._name(subject, kind))

    async def _write_status(self, subject: Subject) -> None:
        if (export := self._caches.service_exports.document(subject[1], subject[0])) is None:
            return
        if subject in self._invalid:
            reason, message = self._invalid[subject]
            conditions = [
                condition("Valid", False, reason, message),
                condition("Ready", False, "Failed", message),
            ]
        elif subject in self.services and (self._member.synced or not _is_valid(export)):
            conditions = [_validity(export), self._readiness(subject), self._conflict(subject)]
        else:
            return
        generation = {"observedGeneration": export["metadata"].get("generation", 0)}
        status = {"conditions": with_times(export.get("status"), (each | generation for each in conditions))}
        await self._caches.service_exports.set_status(export, status)

    def _readiness(self, subject: Subject) -> Document:
        for kind, exporter in self._exporters.items():
            if error := exporter.errors.get(self._name(subject, kind)):
                return condition("Ready", False, "Failed", f"The leader has rejected the export: {error}")
        if self._member.cluster_id not in self._caches.exported_services[subject]:
            return condition(
                "Ready", False, "Pending", "Waiting for the leader; see the ClusterSet's status."
            )
        local, message = self.services[subject], "The Service is exported."
        if local.exported_pods != local.pods:
            message += f" It has too many endpoints; other clusters use at most {MAX_ENDPOINTS} of them."
        return condition("Ready", True, "Exported", message)

    def _conflict(self, subject: Subject) -> Document:
        exports = self._caches.exported_services[subject]
        if not exports or not (merged := merge(exports.values())).conflicts:
            return condition("Conflict", False, "NoConflicts", "All exports of the Service agree.")
        differences = "; ".join(f"{reason}: {', '.join(ids)}" for reason, ids in merged.conflicts.items())
        message = f"The oldest export, from {merged.clusters[0]}, takes precedence. {differences}."
        return condition("Conflict", True, ",".join(merged.conflicts), message)


def _validity(export: Document) -> Document:
    message = "The Service can be exported."
    if annotations_of(export).get(names.AFFINITY, "none") not in ("local", "none"):
        message += f" The annotation {names.AFFINITY} is ignored: write local or none."
    return condition("Valid", True, "Valid", message)


def _is_valid(export: Document) -> bool:
    conditions = export.get("status", {}).get("conditions") or ()
    return any((each["type"], each["status"]) == ("Valid", "True") for each in conditions)


def _precedence(export: Document) -> tuple[bool, str]:
    """After a restart, a contested name goes to the ServiceExport that had it."""
    return not _is_valid(export), export["metadata"]["creationTimestamp"]

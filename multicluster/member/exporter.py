"""Write this member's ResourceExports."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec

from apis.multicluster import names
from client.errors import ApiError
from multicluster.member.context import Member
from multicluster.store import Document, Snapshot, decode, work_queue


class Exporter:
    """Makes the member's exports of one kind equal to the declared ones, while it is connected.

    Call `run` only after declaring all that should exist, because it deletes the others.
    ``on_result`` receives an export's name when its entry in `errors` changes.
    """

    def __init__(self, member: Member, kind: str, on_result: Callable[[str], None] = lambda _: None) -> None:
        self.errors: dict[str, str] = {}  # the leader's reasons for rejecting exports, by name
        self._member = member
        self._kind = kind
        self._on_result = on_result
        self._desired: dict[str, bytes] = {}
        self._queue = work_queue(f"mc-export-{kind.lower()}", self._reconcile)
        member.exports.on_event(self._on_export)

    def declare(self, name: str, spec: Document, annotations: Mapping[str, str | None] | None = None) -> None:
        """Declare an export. Its spec.clusterID, spec.kind, labels and finalizer are added here."""
        encoded = msgspec.json.encode({"spec": spec, "annotations": annotations or {}})
        if self._desired.get(name) != encoded:
            self._desired[name] = encoded
            self._queue.add(name)

    def withdraw(self, name: str) -> None:
        if self._desired.pop(name, None):
            self._queue.add(name)

    async def run(self) -> None:
        await self._member.exports.wait_synced()
        await self._queue.run()

    def _is_own(self, export: Snapshot) -> bool:
        return export.kind == self._kind and export.cluster_id == self._member.cluster_id

    def _on_export(self, export: Snapshot) -> None:
        if self._is_own(export) or export.name in self._desired:
            self._queue.add(export.name)

    async def _reconcile(self, name: str) -> None:
        await self._member.connection.connected.wait()
        store = self._member.exports
        current = store.get(name)
        try:
            if name not in self._desired:
                if current and self._is_own(current):
                    await store.delete(name)
            elif current and self._is_own(current) and self._describes_another(current):
                await store.delete(name)
            elif not (current and current.deleting):  # otherwise it is created again once it is gone
                await store.apply(self._build(name))
        except ApiError as error:
            self.errors[name] = error.message
            self._on_result(name)
            raise
        if self.errors.pop(name, None):
            self._on_result(name)

    def _describes_another(self, export: Snapshot) -> bool:
        """Two Services can have the same export name, and an export's spec.name is immutable."""
        declared = decode(self._desired[export.name])["spec"]
        return bool(declared.get("name") != export.document()["spec"].get("name"))

    def _build(self, name: str) -> Document:
        declared, cluster_id = decode(self._desired[name]), self._member.cluster_id
        spec = {"clusterID": cluster_id, "kind": self._kind, **declared["spec"]}
        labels = {names.SOURCE_CLUSTER_ID: cluster_id, names.SOURCE_KIND: self._kind}
        if self._kind in (names.KIND_SERVICE, names.KIND_ENDPOINTS):
            labels |= {names.SOURCE_NAME: spec["name"], names.SOURCE_NAMESPACE: spec["namespace"]}
        finalizers = [] if self._kind == names.KIND_LABEL_IDENTITY else [names.EXPORT_FINALIZER]
        metadata = {
            "name": name,
            "labels": labels,
            "annotations": declared["annotations"],
            "finalizers": finalizers,
        }
        return {"metadata": metadata, "spec": spec}

"""Parse ResourceExports once, as they arrive. An invalid one is logged and counts as absent."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, TypeVar

from apis.multicluster import names
from computation.clusterset.exports import Subject, subject_of
from computation.clusterset.peers import Cluster, parse_cluster
from multicluster.store import Document, Snapshot, Store, annotations_of
from runtime import log

logger = log.get(__name__)

T = TypeVar("T")


def parse_cluster_export(export: Snapshot) -> Cluster:
    """Parse a ResourceExport of kind ClusterInfo. Raises ValueError."""
    document = export.document()
    info = document.get("spec", {}).get("clusterInfo") or {}
    if export.kind != names.KIND_CLUSTER_INFO or export.name != names.cluster_info_name(export.cluster_id):
        raise ValueError("its name does not match spec.clusterID and spec.kind")
    if info.get("clusterID") != export.cluster_id:
        raise ValueError("spec.clusterInfo.clusterID differs from spec.clusterID")
    return parse_cluster(info, annotations_of(document), document["metadata"]["creationTimestamp"])


class Sources(Generic[T]):
    """The Service or Endpoints exports of all members, by Service and cluster."""

    def __init__(self, exports: Store, kind: str, parse: Callable[[Document], T]) -> None:
        self.by_subject: dict[Subject, dict[str, T]] = {}
        self.listeners: list[Callable[[Subject], None]] = []
        self._kind = kind
        self._parse = parse
        self._parsed: dict[str, tuple[Subject, str, T]] = {}
        exports.on_object(self._update)

    def __getitem__(self, subject: Subject) -> dict[str, T]:
        return dict(self.by_subject.get(subject, {}))

    def _read(self, export: Snapshot | None) -> tuple[Subject, str, T] | None:
        if export is None or export.kind != self._kind or export.deleting:
            return None
        try:
            document = export.document()
            return subject_of(document), export.cluster_id, self._parse(document)
        except ValueError as error:
            logger.warning("Ignoring the ResourceExport %s: %.300s", export.name, error)
            return None

    def _update(self, key: str, _: Snapshot | None, export: Snapshot | None) -> None:
        old, new = self._parsed.get(key), self._read(export)
        if old == new:
            return
        if old:
            subject, cluster, value = self._parsed.pop(key)
            del self.by_subject[subject][cluster]
            if not self.by_subject[subject]:
                del self.by_subject[subject]
        if new:
            subject, cluster, value = self._parsed[key] = new
            self.by_subject.setdefault(subject, {})[cluster] = value
        for subject in {each[0] for each in (old, new) if each}:
            for listener in self.listeners:
                listener(subject)

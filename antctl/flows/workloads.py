"""Group a Namespace's Pods into workloads by their labels, ignoring labels that differ among replicas."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from typing import NamedTuple

from antctl.flows.cluster import Labels, Object

# Kubernetes' controllers set these for a revision, a run or one replica.
PASSING = frozenset({
    "pod-template-hash", "pod-template-generation", "controller-revision-hash", "rollouts-pod-template-hash",
    "statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index", "controller-uid", "job-name",
    "batch.kubernetes.io/controller-uid", "batch.kubernetes.io/job-name",
    "batch.kubernetes.io/job-completion-index", "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region", "helm.sh/chart", "app.kubernetes.io/version",
})  # fmt: skip
NAMING = ("app.kubernetes.io/name", "app", "k8s-app", "run", "name")


class Workload(NamedTuple):
    namespace: str
    labels: tuple[tuple[str, str], ...]

    @classmethod
    def of(cls, namespace: str, labels: Labels) -> Workload:
        return cls(namespace, tuple(sorted(item for item in labels.items() if item[0] not in PASSING)))

    @property
    def name(self) -> str:
        """A stable name that is independent of other workloads, so a later suggestion replaces its policy."""
        labels = dict(self.labels)
        word = next((labels[key] for key in NAMING if key in labels), "")
        stem = re.sub(r"[^a-z0-9]+", "-", word.lower()).strip("-") or "pods"
        return f"{stem}-{hashlib.sha256(repr(self.labels).encode()).hexdigest()[:6]}"

    def selector(self, neighbours: Iterable[Workload]) -> Object:
        """Return a selector for this workload only, even if another has a superset of its labels."""
        own = set(self.labels)
        absent = {min(set(other.labels) - own)[0] for other in neighbours if own < set(other.labels)}
        made: Object = {"matchLabels": dict(self.labels)} if own else {}
        if absent:
            made["matchExpressions"] = [{"key": key, "operator": "DoesNotExist"} for key in sorted(absent)]
        return made

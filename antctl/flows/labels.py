"""Tell the labels that identify a workload from those that change with a release, a run or a replica."""

from __future__ import annotations

import re
from typing import Final

from antctl.flows.cluster import Labels

# Controllers and Helm set these for a revision, a run or one replica.
PASSING: Final = frozenset({
    "pod-template-hash", "pod-template-generation", "controller-revision-hash", "rollouts-pod-template-hash",
    "statefulset.kubernetes.io/pod-name", "apps.kubernetes.io/pod-index", "controller-uid", "job-name",
    "batch.kubernetes.io/controller-uid", "batch.kubernetes.io/job-name",
    "batch.kubernetes.io/job-completion-index", "topology.kubernetes.io/zone",
    "topology.kubernetes.io/region", "helm.sh/chart", "chart", "app.kubernetes.io/version",
    "serving.knative.dev/revisionUID", "workflows.argoproj.io/workflow", "workflows.argoproj.io/completed",
    "tekton.dev/pipelineRun", "tekton.dev/taskRun",
})  # fmt: skip
NAMING: Final = ("app.kubernetes.io/name", "app", "k8s-app", "run", "name")
_QUALIFYING: Final = ("app.kubernetes.io/instance", "app.kubernetes.io/component", "component")
# Installers and admission webhooks put these on unrelated Pods.
_SHARED_KEY: Final = re.compile(r"(^|\.)(istio|linkerd)\.io/|(^|/)(managed-by|heritage)$")
_CHANGING_WORDS: Final = frozenset({
    "build", "checksum", "commit", "date", "digest", "generation", "hash", "index", "rev", "revision", "sha",
    "tag", "time", "timestamp", "uid", "uuid", "version",
})  # fmt: skip
_GENERATED_VALUE: Final = re.compile(r"(^|[-_.])(?=[a-f]*\d)[0-9a-f]{7,}($|[-_.])|\d{4}-\d\d-\d\d")
_VERSION_VALUE: Final = re.compile(r"^[rv]?\d+$|\d\.\d")


def stable_labels(labels: Labels) -> Labels:
    """Return the labels that the workload's next Pod is likely to have too, and unrelated Pods are not."""
    return {key: value for key, value in labels.items() if _is_stable(key, value)}


def identifying_labels(labels: Labels) -> Labels:
    """Return the labels that name an application by convention or, if there are none, all stable labels."""
    stable = stable_labels(labels)
    if stable.keys().isdisjoint(NAMING):
        return stable
    return {key: stable[key] for key in (*NAMING, *_QUALIFYING) if key in stable}


def _is_stable(key: str, value: str) -> bool:
    if key in PASSING or _SHARED_KEY.search(key) or _GENERATED_VALUE.search(value):
        return False
    if key in NAMING or key in _QUALIFYING:
        return True
    words = re.findall("[A-Z]?[a-z]+|[A-Z]+", key.rpartition("/")[2])
    return _CHANGING_WORDS.isdisjoint(map(str.lower, words)) and not _VERSION_VALUE.search(value)

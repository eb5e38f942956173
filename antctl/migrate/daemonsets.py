"""Change the names of DaemonSets and the Nodes that they run on, without restarting their Pods."""

from __future__ import annotations

import copy
import json
from collections.abc import Sequence

from antctl.errors import CommandError
from antctl.kube.client import Kube, Object, abbreviate, annotation, condition, name_of, path_of, poll
from antctl.kube.pods import IMAGE_ERRORS, container_statuses, diagnose, node_of
from antctl.migrate import objects
from apis.antrea.migration import LABEL

FAST_POLL = 0.5  # seconds, while a Node may have no network
_STRATEGY = "antrea.io/update-strategy"  # an annotation that keeps the strategy while it is OnDelete
_REVISION = "controller-revision-hash"
_REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
_MAX_RESTARTS = 3


def restrict(daemon_set: Object, operator: str, stages: Sequence[str]) -> None:
    """Limit a DaemonSet to the Nodes whose stage is "In" or "NotIn" ``stages``."""
    unrestrict(daemon_set)
    affinity = (
        daemon_set["spec"]["template"]["spec"].setdefault("affinity", {}).setdefault("nodeAffinity", {})
    )
    for term in affinity.setdefault(_REQUIRED, {"nodeSelectorTerms": [{}]})["nodeSelectorTerms"]:
        requirement = {"key": LABEL, "operator": operator, "values": list(map(str, stages))}
        term.setdefault("matchExpressions", []).append(requirement)


def unrestrict(daemon_set: Object) -> None:
    pod = daemon_set["spec"]["template"]["spec"]
    affinity = pod.get("affinity", {}).get("nodeAffinity", {})
    terms = affinity.get(_REQUIRED, {}).get("nodeSelectorTerms", [])
    for term in terms:
        if others := [each for each in term.pop("matchExpressions", ()) if each["key"] != LABEL]:
            term["matchExpressions"] = others
    if not any(terms):  # an empty term would match no Node
        affinity.pop(_REQUIRED, None)
    if not affinity:
        pod.get("affinity", {}).pop("nodeAffinity", None)
    if not pod.get("affinity"):
        pod.pop("affinity", None)


def write_without_restart(kube: Kube, daemon_set: Object, timeout: float) -> None:
    """Write a DaemonSet, and mark its Pods as up to date. Only their placement may differ."""
    path, paused = path_of(daemon_set), copy.deepcopy(objects.portable(daemon_set))
    strategy = annotation(daemon_set, _STRATEGY) or json.dumps(daemon_set["spec"]["updateStrategy"])
    paused["metadata"].setdefault("annotations", {})[_STRATEGY] = strategy
    paused["spec"]["updateStrategy"] = {"type": "OnDelete"}
    objects.ensure(kube, paused)
    kube.replace(paused)

    def is_observed() -> bool:
        live = kube.get(path)
        return bool(live["status"].get("observedGeneration") == live["metadata"]["generation"])

    if not poll(is_observed, timeout, FAST_POLL):
        raise CommandError(f"kube-controller-manager has not processed the DaemonSet {name_of(daemon_set)}")
    revisions = kube.items(_revisions(daemon_set), labelSelector=selector(daemon_set))
    current = max(revisions, key=lambda each: each["revision"])["metadata"]["labels"][_REVISION]
    for pod in pods(kube, daemon_set):
        if pod["metadata"]["labels"].get(_REVISION) != current:
            _label(kube, pod, {_REVISION: current})
    restored = {"updateStrategy": json.loads(strategy)}
    kube.patch(path, {"metadata": {"annotations": {_STRATEGY: None}}, "spec": restored})


def release_pods(kube: Kube, old: Object, new: Object, timeout: float) -> None:
    """Delete the DaemonSet ``old`` without its Pods, and label them so that ``new`` will adopt them."""
    kube.delete(path_of(old), propagationPolicy="Orphan")
    if not poll(lambda: not kube.get(path_of(old)), timeout, FAST_POLL):
        raise CommandError(f"kube-controller-manager has not deleted the DaemonSet {name_of(old)}")
    kube.delete(_revisions(old), labelSelector=selector(old))
    for pod in pods(kube, old):
        _label(kube, pod, new["spec"]["selector"]["matchLabels"])


def selector(daemon_set: Object) -> str:
    labels = (
        daemon_set["spec"]["selector"].get("matchLabels")
        or daemon_set["spec"]["template"]["metadata"]["labels"]
    )
    return ",".join(f"{key}={value}" for key, value in labels.items())


def pods(kube: Kube, daemon_set: Object, nodes: Sequence[str] | None = None) -> list[Object]:
    """Return a DaemonSet's Pods, or only those that are bound to these Nodes."""
    query = {"fieldSelector": f"spec.nodeName={nodes[0]}"} if nodes and len(nodes) == 1 else {}
    namespace, names = daemon_set["metadata"]["namespace"], set(nodes or ())
    found = kube.items(f"/api/v1/namespaces/{namespace}/pods", labelSelector=selector(daemon_set), **query)
    return [pod for pod in found if nodes is None or pod["spec"].get("nodeName") in names]


def delete_unscheduled(kube: Kube, daemon_set: Object, nodes: Sequence[str]) -> None:
    """Delete a DaemonSet's Pods that wait to be scheduled to these Nodes.

    Such a Pod can remain after its Node stops matching the DaemonSet. It then prevents a new Pod, and the
    scheduler may take five minutes to try it again.
    """
    for pod in pods(kube, daemon_set):
        owners = {(each["kind"], each["name"]) for each in pod["metadata"].get("ownerReferences", ())}
        is_waiting = ("DaemonSet", name_of(daemon_set)) in owners and not pod["spec"].get("nodeName")
        if is_waiting and node_of(pod) in nodes:
            kube.delete(path_of(pod | {"apiVersion": "v1", "kind": "Pod"}))


def wait_until_gone(kube: Kube, daemon_sets: Sequence[Object], nodes: Sequence[str], timeout: float) -> None:
    def remaining() -> list[str]:
        return [objects.qualified(pod) for each in daemon_sets for pod in pods(kube, each, nodes)]

    if not poll(lambda: not remaining(), timeout, FAST_POLL):
        raise CommandError(
            f"these Pods have not stopped after {timeout:g} s: {abbreviate(remaining())}. "
            "Check their Nodes, and that no operator or GitOps tool restores their DaemonSet"
        )


def wait_until_ready(kube: Kube, daemon_sets: Sequence[Object], nodes: Sequence[str], timeout: float) -> None:
    """Wait until each Node has a ready Pod of one of the DaemonSets. Give up early on a Pod that fails."""
    problems: dict[str, str] = {}

    def is_decided() -> bool:
        problems.update(dict.fromkeys(nodes, f"the DaemonSet {name_of(daemon_sets[0])} has no Pod there"))
        has_failed = False
        for pod in (pod for each in daemon_sets for pod in pods(kube, each, nodes)):
            if "deletionTimestamp" in pod["metadata"]:
                continue
            if condition(pod, "Ready").get("status") == "True":
                problems.pop(pod["spec"]["nodeName"], None)
            else:
                reason, remedy = diagnose(pod)
                problems[pod["spec"]["nodeName"]] = f"{reason.rstrip('.')}. Next: {remedy}"
                has_failed |= any(map(_keeps_failing, container_statuses(pod)))
        return has_failed or not problems

    poll(is_decided, timeout, FAST_POLL)
    if problems:
        reason = next(iter(problems.values()))
        raise CommandError(
            f"{name_of(daemon_sets[0])} is not ready on {abbreviate(list(problems))}: {reason}"
        )


def _keeps_failing(container: Object) -> bool:
    reason = container.get("state", {}).get("waiting", {}).get("reason")
    return reason in IMAGE_ERRORS or (
        reason == "CrashLoopBackOff" and container["restartCount"] >= _MAX_RESTARTS
    )


def _revisions(daemon_set: Object) -> str:
    return f"/apis/apps/v1/namespaces/{daemon_set['metadata']['namespace']}/controllerrevisions"


def _label(kube: Kube, pod: Object, labels: Object) -> None:
    kube.patch(path_of(pod | {"apiVersion": "v1", "kind": "Pod"}), {"metadata": {"labels": labels}})

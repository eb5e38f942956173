"""Evict a Node's Pods within their PodDisruptionBudgets.

Pods that no controller would start on another Node are not evicted. Their sandboxes restart in place, which
keeps their volumes, and which their budgets must allow too.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence

import msgspec

from antctl.errors import CommandError
from antctl.kube.client import Kube, Object, Progress, abbreviate, poll
from antctl.kube.pods import active_pods, is_ready
from antctl.migrate.objects import qualified
from apis.labels import LabelSelector, literal_selector

BUDGETS = "/apis/policy/v1/poddisruptionbudgets"
_MARGIN = 5.0  # seconds after a Pod's grace period


def pod_network_pods(kube: Kube, node: str = "") -> list[Object]:
    """Return the Pods that use the Pod network, on one Node or on all."""
    return [pod for pod in active_pods(kube, node) if not pod["spec"].get("hostNetwork")]


def pods_on(kube: Kube, nodes: Sequence[str]) -> list[Object]:
    """Return the Pods that use the Pod network on these Nodes, with one request."""
    names, pods = set(nodes), pod_network_pods(kube, nodes[0] if len(nodes) == 1 else "")
    return [pod for pod in pods if pod["spec"]["nodeName"] in names]


def grace_period(pods: Iterable[Object]) -> int:
    """Return the longest time, in seconds, that one of the Pods may take to stop."""
    return max((pod["spec"].get("terminationGracePeriodSeconds", 0) for pod in pods), default=0)


def is_evicted(pod: Object) -> bool:
    owners = pod["metadata"].get("ownerReferences", ())
    return any(each.get("controller") and each["kind"] not in ("DaemonSet", "Node") for each in owners)


def exceeded_budgets(budgets: Iterable[Object], pods: Iterable[Object]) -> list[str]:
    """Return the names of the budgets that do not allow these Pods to stop at once."""
    labels = defaultdict(list)
    for pod in filter(is_ready, pods):
        labels[pod["metadata"]["namespace"]].append(pod["metadata"].get("labels"))
    exceeded = []
    for budget in budgets:
        if "selector" in budget["spec"]:
            selector = literal_selector(msgspec.convert(budget["spec"]["selector"], LabelSelector))
            affected = sum(map(selector.matches, labels[budget["metadata"]["namespace"]]))
            if affected > budget.get("status", {}).get("disruptionsAllowed", 0):
                exceeded.append(qualified(budget))
    return exceeded


def drain(
    kube: Kube, node: str, is_selected: Callable[[Object], bool], timeout: float, progress: Progress
) -> None:
    """Return once the selected Pods are evicted, or may be restarted in place. The Node must be cordoned."""
    # Only these are evicted: a replacement that tolerates the cordon can land on this Node again.
    selected = list(filter(is_selected, pod_network_pods(kube, node)))
    evicted = {pod["metadata"]["uid"] for pod in selected if is_evicted(pod)}
    if evicted:
        progress(f"Evicting {len(evicted)} Pod(s) from {node}")
    began = time.monotonic()
    deadlines: dict[str, float] = {}
    obstacle = ""

    def is_drained() -> bool:
        nonlocal obstacle
        refusals, stopping, staying = [], False, []
        for pod in filter(is_selected, pod_network_pods(kube, node)):
            uid, grace = pod["metadata"]["uid"], pod["metadata"].get("deletionGracePeriodSeconds")
            if grace is not None:  # a broken CNI plugin would keep the Pod forever
                stopping |= time.monotonic() < deadlines.setdefault(uid, time.monotonic() + grace + _MARGIN)
            elif uid not in evicted:
                staying.append(pod)
            elif refusal := kube.evict(pod):
                refusals.append(f"{qualified(pod)} cannot be evicted: {refusal}")
            else:
                stopping = True
        if not refusals and not stopping and (names := exceeded_budgets(kube.items(BUDGETS), staying)):
            refusals.append(f"the PodDisruptionBudget {abbreviate(names)} does not allow its Pods to restart")
        if refusals and refusals[0] != obstacle:
            progress(f"Waiting: {refusals[0]}")
        obstacle = next(iter(refusals), "")
        return not refusals and not stopping

    # The time limit is for the budgets. Evicted Pods get their whole grace periods.
    if not poll(is_drained, timeout, 1.0) and (obstacle or not poll(is_drained, grace_period(selected), 1.0)):
        raise CommandError(
            f"{node} is not drained after {time.monotonic() - began:.0f} s: "
            f"{obstacle.rstrip('.') or 'its Pods are still stopping'}. Add replicas or capacity, or change "
            "the budget"
        )

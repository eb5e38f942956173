"""Check that the Pods which were Ready before their Node moved are Ready again.

A Pod that may be evicted counts for its controller, because its replacement has another name. The list is an
annotation of the Node, so a resumed run and a rollback check the same Pods. Functions raise CommandError.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Annotated

import msgspec

from antctl.errors import CommandError
from antctl.kube.client import Kube, Object, Progress, abbreviate, annotation, name_of, poll
from antctl.kube.pods import diagnose, is_ready
from antctl.migrate import drain
from antctl.migrate.objects import qualified

ANNOTATION = "node.antrea.io/migration-ready-pods"
_MAX_NAMESPACE_LISTS = 10  # for more Namespaces, one list of all Pods is cheaper

Tolerances = dict[Annotated[str, msgspec.Meta(pattern=r"^[a-z0-9-]+/")], int]
"""How many Pods of each workload were not Ready. A key is NAMESPACE/UID, with a shortened UID."""


def snapshot(kube: Kube, nodes: Sequence[str]) -> dict[str, str]:
    """Return the annotation for each Node."""
    ready = list(filter(is_ready, drain.pods_on(kube, nodes))) if nodes else []
    unready = Counter(map(_workload, _unready_pods(kube, set(map(_workload, ready)))))
    tolerances: dict[str, Tolerances] = {name: {} for name in nodes}
    for pod in ready:
        tolerances[pod["spec"]["nodeName"]][_workload(pod)] = unready[_workload(pod)]
    return {name: msgspec.json.encode(each).decode() for name, each in tolerances.items()}


def require(kube: Kube, nodes: Sequence[Object], timeout: float, progress: Progress) -> None:
    """Wait until no workload has more unready Pods than before. Name the Pods that were not checked."""
    expected = {key: count for node in nodes for key, count in _read(node, progress).items()}
    waiting, late = dict(expected), list[Object]()

    def have_recovered() -> bool:
        unready = defaultdict(list)
        for pod in _unready_pods(kube, waiting):
            unready[_workload(pod)].append(pod)
        for key in [key for key, tolerated in waiting.items() if len(unready[key]) <= tolerated]:
            del waiting[key]
        late[:] = [pod for key in waiting for pod in unready[key]]
        return not late

    if not have_recovered():
        progress(f"Waiting for Pods to be Ready again: {abbreviate(list(map(qualified, late)))}")
    if not poll(have_recovered, timeout):
        reason, remedy = diagnose(late[0])
        raise CommandError(
            f"these Pods are not Ready again after {timeout:g} s: {abbreviate(list(map(qualified, late)))}. "
            f"{qualified(late[0])}: {reason.rstrip('.')}. Next: {remedy.rstrip('.')}. "
            "If the network is not the cause, add --skip-connectivity-check"
        )
    if expected:
        progress("The Pods that were Ready are Ready again.")
    pods = drain.pods_on(kube, list(map(name_of, nodes)))
    if skipped := [qualified(pod) for pod in pods if _is_unready(pod)]:
        progress(f"These Pods are not Ready, but are new or were not Ready before: {abbreviate(skipped)}.")


def _read(node: Object, progress: Progress) -> Tolerances:
    try:
        return msgspec.json.decode(annotation(node, ANNOTATION), type=Tolerances)
    except msgspec.DecodeError:  # an earlier antctl began the move, or someone has edited the value
        progress(
            f"Not checked: the readiness of {name_of(node)}'s Pods, because it has no valid {ANNOTATION}."
        )
        return {}


def _workload(pod: Object) -> str:
    metadata = pod["metadata"]
    controllers = [each for each in metadata.get("ownerReferences", ()) if each.get("controller")]
    uid = (controllers[0] if drain.is_evicted(pod) else metadata)["uid"]
    return f"{metadata['namespace']}/{uid[-12:]}"


def _is_unready(pod: Object) -> bool:
    return not is_ready(pod) and "deletionTimestamp" not in pod["metadata"]


def _unready_pods(kube: Kube, workloads: Collection[str]) -> Iterator[Object]:
    """Yield the workloads' Pods that should be Ready but are not, including those without a Node."""
    namespaces = {key.partition("/")[0] for key in workloads}
    paths: Iterable[str] = (f"/api/v1/namespaces/{each}/pods" for each in sorted(namespaces))
    for path in ["/api/v1/pods"] if len(namespaces) > _MAX_NAMESPACE_LISTS else paths:
        for pod in kube.items(path, fieldSelector="status.phase!=Succeeded,status.phase!=Failed"):
            if _is_unready(pod) and _workload(pod) in workloads:
                yield pod

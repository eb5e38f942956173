"""Name the Pods that chained agents cannot attach, and restart them one at a time."""

from __future__ import annotations

from antctl.api.lookup import AGENT_INFOS
from antctl.errors import CommandError
from antctl.kube.client import Kube, Object, Progress, abbreviate, name_of, poll
from antctl.kube.pods import is_ready
from antctl.status.reporting import Report
from apis.antrea.agentinfos import NOT_ATTACHABLE, AgentCondition, unprotected_pods
from apis.antrea.health import shortened

SHOWN = 50  # Pods in a message


def _messages(kube: Kube) -> dict[str, str]:
    """Return the agents' messages about Pods that need a restart, by Node."""
    return {
        name_of(info): each.get("message", "")
        for info in kube.items(AGENT_INFOS)
        for each in info.get("agentConditions") or ()
        if each["type"] == AgentCondition.PODS_PROTECTED and each.get("reason") == NOT_ATTACHABLE
    }


def is_otherwise_healthy(kube: Kube, report: Report) -> bool:
    """Return whether the report has no problem but Pods that need a restart. Waiting would not help those."""
    reasons = {problem.reason for component in report.values() for problem in component.problems}
    return not reasons or reasons <= set(map(shortened, _messages(kube).values()))


def find(kube: Kube) -> list[Object]:
    """Return the Pods that are unprotected until they restart. An agent can name only its own Node's."""
    found = []
    for node, message in sorted(_messages(kube).items()):
        keys = set(unprotected_pods(message))
        pods = kube.items("/api/v1/pods", fieldSelector=f"spec.nodeName={node}")
        found += [pod for pod in pods if _key(pod) in keys]
    return found


def resolve(kube: Kube, restart: bool, timeout: float, progress: Progress) -> None:
    """Raise CommandError with the names of unprotected Pods. With ``restart``, first restart those that their
    controllers replace.
    """
    pods = find(kube)
    replaceable, manual = [pod for pod in pods if _owner(pod)], [pod for pod in pods if not _owner(pod)]
    lines = []
    if restart:
        for number, pod in enumerate(replaceable, 1):
            progress(f"Restarting {_key(pod)} ({number}/{len(replaceable)})")
            _restart(kube, pod, timeout, progress)
    elif replaceable:
        lines.append(
            f"To restart {_names(replaceable)} one at a time, within their PodDisruptionBudgets, run: "
            "antctl install --restart-unprotected-pods. They lose their emptyDir volumes."
        )
    if manual:
        lines.append(
            f"Recreate {_names(manual)} yourself: antctl does not restart static Pods, Pods of Jobs, or Pods "
            "without a controller."
        )
    if lines:
        count = len(manual if restart else pods)
        summary = f"antrea-py is installed, but no network policy applies to {count} running Pod(s)."
        raise CommandError("\n".join([summary, *lines]))


def _restart(kube: Kube, pod: Object, timeout: float, progress: Progress) -> None:
    """Evict a Pod, and wait until its controller has as many ready Pods as before."""
    namespace, uid = pod["metadata"]["namespace"], pod["metadata"]["uid"]
    refusal, ready = "", 0

    def siblings() -> list[Object]:
        pods = kube.items(f"/api/v1/namespaces/{namespace}/pods")
        return [each for each in pods if _owner(each) == _owner(pod)]

    def is_evicted() -> bool:
        nonlocal refusal, ready
        ready = sum(map(is_ready, siblings()))
        earlier, refusal = refusal, kube.evict(pod)
        if refusal and refusal != earlier:
            progress(f"Waiting: {refusal}")
        return not refusal

    def is_replaced() -> bool:
        pods = siblings()
        return all(each["metadata"]["uid"] != uid for each in pods) and sum(map(is_ready, pods)) >= ready

    again = "No further Pod was restarted. To continue, run antctl install --restart-unprotected-pods again"
    if not poll(is_evicted, timeout):
        raise CommandError(
            f"{_key(pod)} cannot be evicted after {timeout:g} s: {refusal.rstrip('.')}. {again}"
        )
    if not poll(is_replaced, timeout):
        raise CommandError(
            f"{_key(pod)} has no ready replacement after {timeout:g} s: see kubectl -n {namespace} get pods. "
            f"{again}"
        )


def _owner(pod: Object) -> str:
    """Return the UID of the controller that would replace the Pod without losing its work, or ""."""
    owners = pod["metadata"].get("ownerReferences", ())
    return next((o["uid"] for o in owners if o.get("controller") and o["kind"] not in ("Job", "Node")), "")


def _key(pod: Object) -> str:
    return f"{pod['metadata']['namespace']}/{name_of(pod)}"


def _names(pods: list[Object]) -> str:
    return abbreviate([_key(pod) for pod in pods], SHOWN)

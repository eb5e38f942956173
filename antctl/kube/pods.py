"""Explain why a Pod does not run, and run a command once on each Node."""

from __future__ import annotations

import re
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from antctl.kube.client import CORE, Kube, Object, condition, name_of, poll
from apis import quantity
from runtime.interrupts import ending_in_order

RUN_LABEL = "antrea.io/node-command"
IMAGE_ERRORS = ("ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull")
WRONG_ARCHITECTURE = "exec format error"
REBUILD = (
    "The image is built for another architecture. Rebuild it (docs/get-started/install.md#build-the-image)."
)
_FAST_POLL, _FEW_NODES = 0.3, 10  # seconds between polls, up to this many Nodes
_KILLED = 137  # the exit status after SIGKILL
# Our programs print "NAME: error", which log records of their shutdown may follow.
_FATAL_ERROR = re.compile(r"(?ms)^(?:antrea-[\w-]+|install_cni|start_\w+): (.*?)(?=^[IWEF]\d{4} |\Z)")


def container_statuses(pod: Object) -> list[Object]:
    status = pod.get("status", {})
    return [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]


def diagnose(pod: Object) -> tuple[str, str]:
    """Return why a Pod is not ready, and what to do next."""
    kubectl = f"kubectl -n {pod['metadata']['namespace']}"
    describe = f"{kubectl} describe pod {name_of(pod)}"
    for container in container_statuses(pod):
        if container.get("ready"):
            continue
        name, state = container["name"], container.get("state", {})
        reason = state.get("waiting", {}).get("reason", "")
        logs = f"{kubectl} logs {name_of(pod)} -c {name}"
        if reason in (*IMAGE_ERRORS, "ErrImagePull"):
            remedy = "Check the image's name, and push it to a registry that the Nodes can read."
            return f"the image {container['image']} cannot be pulled", remedy
        error = _last_error(container)
        if WRONG_ARCHITECTURE in error:
            return f"the container {name} cannot start: {error}", REBUILD
        if reason == "CrashLoopBackOff" or "terminated" in state:
            return f"the container {name} has stopped{error and ': '}{error}", logs
        if error:
            return f"the container {name} is not ready, and last stopped with: {error}", f"{logs} --previous"
        if reason:
            return f"the container {name} is waiting ({reason})", describe
        return f"the container {name} is not ready", logs
    message = pod.get("status", {}).get("message") or condition(pod, "PodScheduled").get("message")
    return message or "the Pod is not running", describe


def _last_error(container: Object) -> str:
    """Return the error in the end of a failed container's log, which kubelet puts in its status."""
    ended = container.get("state", {}).get("terminated") or container.get("lastState", {}).get("terminated")
    if not ended or not ended.get("exitCode"):
        return ""
    if ended.get("reason") == "OOMKilled":
        return "it ran out of memory"
    if ended["exitCode"] == _KILLED:
        return "it received SIGKILL"
    text = ended.get("message", "").strip()
    found = _FATAL_ERROR.search(text)
    return " ".join((found[1] if found else text.rpartition("\n")[2]).split())


def node_of(pod: Object) -> str:
    """Return the name of a DaemonSet Pod's Node. Until the Pod is scheduled, only its affinity has it."""
    affinity = pod["spec"].get("affinity", {}).get("nodeAffinity", {})
    terms = affinity.get("requiredDuringSchedulingIgnoredDuringExecution", {}).get("nodeSelectorTerms", ())
    names = (name for term in terms for each in term.get("matchFields", ()) for name in each["values"])
    return str(pod["spec"].get("nodeName") or next(names, ""))


def is_ready(pod: Object) -> bool:
    return condition(pod, "Ready").get("status") == "True" and "deletionTimestamp" not in pod["metadata"]


def is_unreachable(node: Object) -> bool:
    """Whether kubelet has stopped reporting. A Node without a CNI plugin is not ready, but reachable."""
    return condition(node, "Ready").get("status") == "Unknown"


def active_pods(kube: Kube, node: str = "") -> list[Object]:
    """Return the Pods that have not ended, on one Node or on all."""
    fields = f"spec.nodeName{'=' if node else '!='}{node},status.phase!=Succeeded,status.phase!=Failed"
    return kube.items("/api/v1/pods", fieldSelector=fields)


def has_room(node: Object, running: int, further: int) -> bool:
    """Whether the Pod limit of a Node with ``running`` Pods allows further ones."""
    limit = node.get("status", {}).get("allocatable", {}).get("pods")
    return limit is None or running + further <= quantity.whole(limit)


@dataclass(slots=True)
class NodeResults:
    outputs: dict[str, str] = field(default_factory=dict)  # termination messages, by Node
    errors: dict[str, str] = field(default_factory=dict)
    full: list[str] = field(default_factory=list)  # the Nodes whose error is that they are at their Pod limit


@dataclass(frozen=True, slots=True)
class NodeCommand:
    """A command that runs in the host's network namespace, so it needs no CNI plugin."""

    image: str
    command: Sequence[str]
    mounts: Mapping[str, str]  # path in the container -> path on the host
    modifies_host: bool = False
    pull_secrets: Sequence[Object] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    privileged: bool = False

    def run(self, kube: Kube, nodes: Sequence[str], timeout: float) -> NodeResults:
        """Run the command on all Nodes concurrently, then delete its Pods. Raises CommandError."""
        run_id = secrets.token_hex(4)
        selector = f"{RUN_LABEL}={run_id}"
        pods: list[Object] = []

        def all_finished() -> bool:
            pods[:] = kube.items(f"{CORE}/pods", labelSelector=selector)
            return all(map(_is_finished, pods))

        with ending_in_order():
            try:
                for index, node in enumerate(nodes):
                    name = f"antrea-{self.command[0].replace('_', '-')}-{run_id}-{index}"
                    metadata = {"name": name, "labels": {RUN_LABEL: run_id}}
                    kube.create(f"{CORE}/pods", {"metadata": metadata, "spec": self._spec(node)})
                poll(all_finished, timeout, _FAST_POLL if len(nodes) <= _FEW_NODES else None)
            finally:
                kube.delete(f"{CORE}/pods", labelSelector=selector)
        results = NodeResults(errors=dict.fromkeys(nodes, "the Pod was deleted"))
        for pod in pods:
            node, state = pod["spec"]["nodeName"], _state(pod)
            message = state.get("terminated", {}).get("message", "").strip()
            if state.get("terminated", {}).get("exitCode") == 0:
                results.outputs[node] = message
                del results.errors[node]
            else:
                waited = "" if _is_finished(pod) else f" after {timeout:g} s"
                results.errors[node] = message or diagnose(pod)[0] + waited
                if pod["status"].get("reason") == "OutOfpods":
                    results.full.append(node)
        return results

    def _spec(self, node: str) -> Object:
        container = {
            "name": "main",
            "image": self.image,
            "imagePullPolicy": "IfNotPresent",
            "command": list(self.command),
            # Kubernetes would expand $(NAME).
            "env": [{"name": k, "value": v.replace("$", "$$")} for k, v in self.environment.items()],
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"], "add": ["NET_ADMIN", "DAC_OVERRIDE"]},
            },
            "volumeMounts": [
                {"name": f"host-{i}", "mountPath": path, "readOnly": not self.modifies_host}
                for i, path in enumerate(self.mounts)
            ],
        }
        if self.privileged:
            container["securityContext"] = {"privileged": True, "readOnlyRootFilesystem": True}
        return {
            "nodeName": node,
            "hostNetwork": True,
            "securityContext": {"seLinuxOptions": {"type": "spc_t"}},
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 0,
            "automountServiceAccountToken": False,
            "imagePullSecrets": list(self.pull_secrets),
            "tolerations": [{"operator": "Exists"}],
            "containers": [container],
            "volumes": [
                {"name": f"host-{i}", "hostPath": {"path": path}}
                for i, path in enumerate(self.mounts.values())
            ],
        }


def _state(pod: Object) -> Object:
    return next((each.get("state", {}) for each in container_statuses(pod)), {})


def _is_finished(pod: Object) -> bool:
    state = _state(pod)
    failed = pod["status"].get("phase") == "Failed" or state.get("waiting", {}).get("reason") in IMAGE_ERRORS
    return failed or "terminated" in state

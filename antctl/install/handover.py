"""Move Open vSwitch from the DaemonSet antrea-ovs into the agents' Pods, one Node at a time.

When a cluster leaves the userspace datapath, the DaemonSet is deleted without its Pods. Each keeps forwarding
until its Node's new agent Pod has started the container that takes over. Functions raise CommandError.
"""

from __future__ import annotations

from antctl.errors import CommandError
from antctl.kube.client import CORE, OVS, Kube, Object, Progress, abbreviate, name_of, poll
from antctl.kube.pods import container_statuses

AGENT_PODS = "app=antrea,component=antrea-agent"
OVS_PODS = "app=antrea,component=antrea-ovs"


def remaining(kube: Kube) -> list[Object]:
    pods = kube.items(f"{CORE}/pods", labelSelector=OVS_PODS)
    return [pod for pod in pods if not pod["metadata"].get("deletionTimestamp")]


def begin(kube: Kube) -> None:
    kube.delete(OVS, propagationPolicy="Orphan" if remaining(kube) else "Background")


def stop_replaced(kube: Kube, progress: Progress) -> bool:
    """Delete the Pods whose replacement runs, and return whether none remains."""
    replaced = {
        pod["spec"]["nodeName"]
        for pod in kube.items(f"{CORE}/pods", labelSelector=AGENT_PODS)
        for container in container_statuses(pod)
        if container["name"] == "antrea-ovs" and "running" in container.get("state", {})
    }
    for pod in remaining(kube):
        if (node := pod["spec"].get("nodeName")) is None or node in replaced:
            progress(f"Stopping {name_of(pod)} on {node or 'no Node'}")
            kube.delete(f"{CORE}/pods/{name_of(pod)}")
    return not remaining(kube)


def finish(kube: Kube, timeout: float, progress: Progress) -> None:
    """Delete each remaining Pod once its replacement runs. An interrupted call can be repeated."""
    if remaining(kube) and not poll(lambda: stop_replaced(kube, progress), timeout):
        nodes = [pod["spec"].get("nodeName", "") for pod in remaining(kube)]
        raise CommandError(
            f"the agents on {abbreviate(nodes)} have not been replaced after {timeout:g} s, so their "
            "antrea-ovs Pods still run. See antctl status, and run antctl install again to continue."
        )

"""Other programs that write CNI configurations, such as Multus and the installers of service meshes."""

from __future__ import annotations

from collections.abc import Sequence

from antctl.kube.client import AGENT, Kube, Object, abbreviate, name_of, path_of
from antctl.migrate import daemonsets, objects
from antctl.migrate.plan import Plan
from antctl.status.migration import Record

_ISTIO = "istio-cni-node"  # it maintains only the file that was first when it started


def describe(kube: Kube, record: Record, plan: Plan) -> None:
    writers = [each for each in _find(kube) if path_of(each) not in (*record.saved, AGENT)]
    if multus := [objects.qualified(each) for each in writers if "multus" in name_of(each)]:
        plan.obstacles.append(
            f"Multus ({abbreviate(multus)}) would keep calling {record.plugin}. "
            "Remove it first, and install it again afterwards."
        )
        return
    if istio := [objects.qualified(each) for each in writers if name_of(each) == _ISTIO]:
        plan.notes.append(
            f"New Pods keep Istio's CNI plugin. antctl restarts its installer ({abbreviate(istio)}), so that "
            "it maintains the new configuration."
        )
    if others := [objects.qualified(each) for each in writers if name_of(each) != _ISTIO]:
        plan.notes.append(
            f"These DaemonSets can write CNI configurations, and keep running: {', '.join(others)}. "
            "If one is the plugin, name it with --daemon-set."
        )


def restart_istio(kube: Kube, nodes: Sequence[str], timeout: float, pods_have_restarted: bool = True) -> None:
    """Restart Istio's installer after the Nodes' first file has changed, unless it has just started."""
    for daemon_set in _find(kube):
        is_current = pods_have_restarted and not daemon_set["spec"]["template"]["spec"].get("hostNetwork")
        if name_of(daemon_set) != _ISTIO or is_current:
            continue
        pods = daemonsets.pods(kube, daemon_set, nodes)
        # New Pods can miss the mesh while the installer restarts, so working Nodes take turns.
        for batch in [pods] if pods_have_restarted else [[pod] for pod in pods]:
            for pod in batch:
                kube.delete(path_of(pod | {"apiVersion": "v1", "kind": "Pod"}))
            daemonsets.wait_until_ready(
                kube, [daemon_set], [pod["spec"]["nodeName"] for pod in batch], timeout
            )


def _find(kube: Kube) -> list[Object]:
    def writes(daemon_set: Object) -> bool:
        volumes = daemon_set["spec"]["template"]["spec"].get("volumes", ())
        return any(
            each.get("hostPath", {}).get("path", "").rstrip("/").endswith("cni/net.d") for each in volumes
        )

    found = filter(writes, kube.items("/apis/apps/v1/daemonsets"))
    return [each | {"apiVersion": "apps/v1", "kind": "DaemonSet"} for each in found]

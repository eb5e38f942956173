"""Other programs that write CNI configurations, such as Multus and the installers of service meshes."""

from __future__ import annotations

from antctl.kube.client import AGENT, Kube, Object, abbreviate, name_of, path_of
from antctl.migrate import objects
from antctl.migrate.plan import Plan
from antctl.status.migration import Record

_MESH_INSTALLERS = ("istio-cni-node", "linkerd-cni")


def describe(kube: Kube, record: Record, plan: Plan) -> None:
    writers = [each for each in _find(kube) if path_of(each) not in (*record.saved, AGENT)]
    if multus := [objects.qualified(each) for each in writers if "multus" in name_of(each)]:
        plan.obstacles.append(
            f"Multus ({abbreviate(multus)}) would keep calling {record.plugin}. "
            "Remove it first, and install it again afterwards."
        )
        return
    describe_meshes(kube, plan)
    if others := [objects.qualified(each) for each in writers if name_of(each) not in _MESH_INSTALLERS]:
        plan.notes.append(
            f"These DaemonSets can write CNI configurations, and keep running: {', '.join(others)}. "
            "If one is the plugin, name it with --daemon-set."
        )


def describe_meshes(kube: Kube, plan: Plan) -> None:
    if installers := mesh_installers(kube):
        plan.notes.append(
            f"Pods keep their service mesh's CNI plugin. antctl restarts its installer "
            f"({abbreviate(installers)}) without a grace period, in which it would uninstall that plugin."
        )


def mesh_installers(kube: Kube) -> list[str]:
    """Return the DaemonSets that install service meshes' CNI plugins, as NAMESPACE/NAME."""
    return [objects.qualified(each) for each in _find(kube) if name_of(each) in _MESH_INSTALLERS]


def _find(kube: Kube) -> list[Object]:
    def writes(daemon_set: Object) -> bool:
        volumes = daemon_set["spec"]["template"]["spec"].get("volumes", ())
        return any(
            each.get("hostPath", {}).get("path", "").rstrip("/").endswith("cni/net.d") for each in volumes
        )

    found = filter(writes, kube.items("/apis/apps/v1/daemonsets"))
    return [each | {"apiVersion": "apps/v1", "kind": "DaemonSet"} for each in found]

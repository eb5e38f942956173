"""Recognize managed clusters and distributions from their Kubernetes objects, and adapt to them."""

from __future__ import annotations

from antctl.install.settings import Settings
from antctl.kube.check_namespace import CONTROL_PLANE
from antctl.kube.client import Kube, Object, Progress, condition

GENERIC = "generic"
# Used only if no container runtime reports its directories. Without Flannel, k3s and RKE2 use the defaults.
BIN_DIRS = {"gke": "/home/kubernetes/bin", "microk8s": "/var/snap/microk8s/current/opt/cni/bin"}
CONF_DIRS = {"microk8s": "/var/snap/microk8s/current/args/cni-network"}
_TRAFFIC_MODES = {"eks": "networkPolicyOnly", "aks": "networkPolicyOnly", "gke": "noEncap"}


def detect(server_version: str, nodes: list[Object]) -> str:
    labels = {key for node in nodes for key in node["metadata"].get("labels", {})}
    providers = {node.get("spec", {}).get("providerID", "").partition(":")[0] for node in nodes}
    # The clouds' builds of Kubernetes also run in self-managed clusters, which have control plane Nodes.
    if labels.isdisjoint(CONTROL_PLANE):
        if "-eks-" in server_version and ("aws" in providers or not nodes):
            return "eks"
        if "-gke." in server_version and ("gce" in providers or not nodes):
            return "gke"
        if "kubernetes.azure.com/cluster" in labels:
            return "aks"
    if any(n.get("status", {}).get("nodeInfo", {}).get("osImage", "").startswith("Talos") for n in nodes):
        return "talos"
    return "microk8s" if "microk8s.io/cluster" in labels else GENERIC


def has_cloud_network(kube: Kube, platform: str) -> bool:
    """Whether the cloud provides the Pod network. EKS and AKS clusters can be created without one."""
    if platform == "eks":
        return bool(kube.get("/apis/apps/v1/namespaces/kube-system/daemonsets/aws-node"))
    if platform == "aks":
        return any(condition(node, "Ready").get("status") == "True" for node in kube.linux_nodes())
    return platform == "gke"


def choose_traffic_mode(platform: str, settings: Settings, progress: Progress) -> None:
    if (mode := _TRAFFIC_MODES.get(platform)) and not settings.get("trafficEncapMode"):
        progress(f"Using trafficEncapMode={mode}, because {platform.upper()} provides the Pod network")
        settings.set("trafficEncapMode", mode)


def configure_agent(platform: str, settings: Settings, pod: Object) -> None:
    """Adapt the agents' packaged Pod spec. deploy/helm/antrea/platforms has the same for Helm."""
    if platform == "eks" and settings.chained:
        pod["containers"][0]["env"].append({"name": "ANTREA_CLOUD_EKS", "value": "true"})
    if platform == "talos":  # no container may have SYS_MODULE
        installer = pod["initContainers"][0]
        installer["securityContext"]["capabilities"]["add"].remove("SYS_MODULE")
        if not settings.userspace:  # which sets it already
            installer["env"].append({"name": "SKIP_LOADING_KERNEL_MODULES", "value": "1"})
        for owner, key in ((pod, "volumes"), (installer, "volumeMounts")):
            owner[key] = [each for each in owner[key] if each["name"] != "host-lib-modules"]

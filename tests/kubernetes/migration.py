"""Create the Nodes and DaemonSets from which antctl migrate makes its plan."""

from __future__ import annotations

from antctl.kube.client import Kube

FLANNEL = {"flannel.alpha.coreos.com/backend-type": "vxlan"}


def add_node(kube: Kube, name: str, annotations: dict = {}, cidr: str = "", system: str = "linux") -> None:  # noqa: B006
    metadata = {"name": name, "annotations": annotations, "labels": {"kubernetes.io/os": system}}
    metadata["labels"]["kubernetes.io/hostname"] = name
    ready = {"conditions": [{"type": "Ready", "status": "True"}]}
    kube.create("/api/v1/nodes", {"metadata": metadata, "spec": {"podCIDR": cidr}, "status": ready})


def add_daemon_set(kube: Kube, name: str) -> None:
    pod = {
        "containers": [{"name": "a", "image": "a"}],
        "volumes": [{"name": "a", "hostPath": {"path": "/etc/cni/net.d"}}],
    }
    spec = {
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
    }
    kube.create("/apis/apps/v1/namespaces/kube-system/daemonsets", {"metadata": {"name": name}, "spec": spec})

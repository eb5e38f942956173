"""The project in a cluster, installed as docs/helm.md says."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from tests.cluster.controlplane import ADDRESS, ControlPlane
from tests.cluster.node import Node
from tests.deploy import helm
from tests.deploy.image import NAME

MANIFESTS = Path(__file__).with_name("manifests")
# There is no kube-proxy, so agents and controller take the API server's own address.
API = f"https://{ADDRESS}:6443"
REPOSITORY, _, TAG = NAME.rpartition(":")
VALUES: dict[str, Any] = {
    "image": {"repository": REPOSITORY, "tag": TAG},
    "ovs": {"datapathType": "netdev"},
    "kubeAPIServerOverride": API,
    "antreaProxy": {"proxyAll": True},
}


def follow(heading: str, plane: ControlPlane, directory: Path, **values: Any) -> str:
    """A section of docs/helm.md, with more values; what it prints."""
    return plane.machine.shell(helm.script(heading, directory, plane.admin, VALUES | values))


def install(plane: ControlPlane, nodes: list[Node], directory: Path, gates: Mapping[str, bool] = {}) -> None:
    """Over when all of it is ready, the cluster's DNS as well."""
    # Where the machine is busy, the node authorizer hears of new Pods late, and kubelets cannot report them.
    plane.kubectl(
        "create", "clusterrolebinding", "nodes", "--clusterrole=system:node", "--group=system:nodes"
    )
    directory.mkdir()
    follow("Install", plane, directory, featureGates=dict(gates))
    plane.kubectl("apply", "-f", MANIFESTS / "dns.yaml")
    for node in nodes:
        pods = plane.kubectl("get", "node", node.name, "-o", "jsonpath={.spec.podCIDR}")
        # kube-apiserver is on no node, and is asked to reach Pods all the same.
        plane.machine.run("ip", "route", "replace", pods, "via", node.address)
    workloads = plane.kubectl("-n", "kube-system", "get", "deployments,daemonsets", "-o", "name").split()
    plane.kubectl("-n", "kube-system", "rollout", "status", "--timeout=600s", *workloads)

"""The project in a cluster, as docs/install.md says: an overlay of one's own beside the checkout."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

import yaml

from tests.cluster.controlplane import ADDRESS, ControlPlane
from tests.cluster.node import Node
from tests.deploy.image import NAME, ROOT

MANIFESTS = Path(__file__).with_name("manifests")
# There is no kube-proxy, so agents and controller take the API server's own address.
API = f"https://{ADDRESS}:6443"
SETTINGS = {
    "antrea-agent.conf": {
        "ovsDatapathType": "netdev",
        "kubeAPIServerOverride": API,
        "antreaProxy": {"proxyAll": True},
    },
    "antrea-controller.conf": {"kubeAPIServerOverride": API},
}


def overlay(directory: Path, gates: Mapping[str, bool] = {}) -> Path:
    """The directory ``my-cluster`` of docs/install.md. ``gates`` are the controller's."""
    directory.mkdir()
    base = os.path.relpath(ROOT / "deploy/overlays/userspace-datapath", directory)
    image, _, tag = NAME.rpartition(":")
    kustomization = {
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "resources": [base],
        "images": [{"name": "antrea-py", "newName": image, "newTag": tag}],
        "configMapGenerator": [
            {
                "name": "antrea-config",
                "namespace": "kube-system",
                "behavior": "merge",
                "files": list(SETTINGS),
            }
        ],
    }
    (directory / "kustomization.yaml").write_text(yaml.safe_dump(kustomization))
    for name, settings in SETTINGS.items():
        more = {"featureGates": dict(gates)} if gates and name == "antrea-controller.conf" else {}
        (directory / name).write_text(yaml.safe_dump(settings | more))
    return directory


def install(plane: ControlPlane, nodes: list[Node], directory: Path, gates: Mapping[str, bool] = {}) -> None:
    """Over when all of it is ready, the cluster's DNS as well."""
    # Where the machine is busy, the node authorizer hears of new Pods late, and kubelets cannot report them.
    plane.kubectl(
        "create", "clusterrolebinding", "nodes", "--clusterrole=system:node", "--group=system:nodes"
    )
    plane.kubectl("apply", "-k", overlay(directory, gates))
    plane.kubectl("apply", "-f", MANIFESTS / "dns.yaml")
    for node in nodes:
        pods = plane.kubectl("get", "node", node.name, "-o", "jsonpath={.spec.podCIDR}")
        # kube-apiserver is on no node, and is asked to reach Pods all the same.
        plane.machine.run("ip", "route", "replace", pods, "via", node.address)
    workloads = plane.kubectl("-n", "kube-system", "get", "deployments,daemonsets", "-o", "name").split()
    plane.kubectl("-n", "kube-system", "rollout", "status", "--timeout=600s", *workloads)

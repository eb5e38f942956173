"""docs/uninstall.md, word for word. No Pod has a network afterwards."""

from __future__ import annotations

import os

import pytest

from tests.cluster.cluster import Cluster
from tests.deploy.image import ROOT
from tests.docs.pages import code
from tests.kubernetes import binaries

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]


def documented() -> str:
    return code("uninstall.md", "Remove it from the cluster")[0]


def test_what_the_manual_says_leaves_nothing_behind(cluster: Cluster) -> None:
    """Without Helm's record of the release, the objects are those of an overlay."""
    cluster.kubectl("-n", "kube-system", "delete", "secrets", "-l", "owner=helm")
    (own := cluster.directory / "my-cluster").mkdir()
    overlay = os.path.relpath(ROOT / "deploy/overlays/userspace-datapath", own.resolve())
    (own / "kustomization.yaml").write_text(f"resources: [{overlay}]")
    kubectl = binaries.require("kubectl").parent
    beside = cluster.directory / "cp"  # my-cluster, as the checkout is in the manual
    setting = f"cd '{beside}'; export PATH='{kubectl}':$PATH KUBECONFIG='{cluster.plane.admin}'\n"
    assert "kubectl delete -k" in documented()
    cluster.plane.machine.shell(setting + documented())

    kinds = cluster.kubectl("api-resources", "--verbs=list", "-o", "name").split()
    everything = cluster.kubectl(
        "get",
        "-A",
        "-o",
        "name",
        "--ignore-not-found",
        ",".join(set(kinds) - {"events", "events.events.k8s.io"}),
    )
    # Pods end in their own time.
    left = [line for line in everything.splitlines() if "antrea" in line and not line.startswith("pod/")]
    assert left == []

    removal, _reboot = code("uninstall.md", "Clean up each node")[0].splitlines()
    cluster.kubectl(
        "-n", "kube-system", "wait", "--for=delete", "--timeout=300s", "pods", "-l", "component=antrea-agent"
    )
    for node in cluster.nodes:  # each has directories of its own at these places
        assert "antrea" not in node.machine.shell(f"{removal}; ls /etc/cni/net.d /opt/cni/bin")

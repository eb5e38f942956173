"""A model of Istio's CNI installer, with a chained plugin that records the addresses of its Pods."""

from __future__ import annotations

import json
import sys

from tests.cluster.cluster import Cluster
from tests.cluster.migration import plugins
from tests.cluster.migration.antctl import get
from tests.cluster.migration.probes import PROGRAMS

CALLS = "/run/mesh-calls"
PLUGIN = f"""#!{sys.executable} -IS
import json, os, sys
if os.environ["CNI_COMMAND"] == "ADD":
    result = json.load(sys.stdin)["prevResult"]
    with open("{CALLS}", "a") as calls:
        print(os.environ["CNI_CONTAINERID"], result["ips"][0]["address"].partition("/")[0], file=calls)
    json.dump(result, sys.stdout)
"""
INSTALLER = "daemonset/istio-cni-node"


def install(cluster: Cluster) -> None:
    manifest = plugins.manifest("mesh.yaml", programs=PROGRAMS, plugin=json.dumps(PLUGIN))
    cluster.kubectl("apply", "-f", "-", input=manifest)
    wait_for_installers(cluster)


def wait_for_installers(cluster: Cluster) -> None:
    """An installer is ready while the file that it maintains exists."""
    cluster.kubectl("-n", "kube-system", "rollout", "status", "--timeout=400s", INSTALLER)


def assert_called_once_for_each_pod(cluster: Cluster, selector: str) -> None:
    """Check the Pods that have started since the last check."""
    calls = []
    for node in cluster.nodes:
        calls += map(str.split, node.machine.shell(f"cat {CALLS}; : >{CALLS}").splitlines())
    sandboxes, addresses = zip(*calls, strict=True)
    assert len(set(sandboxes)) == len(sandboxes)
    assert {pod["status"]["podIP"] for pod in get(cluster, "pods", "-l", selector)} <= set(addresses)

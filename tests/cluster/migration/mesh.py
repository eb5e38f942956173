"""A stand-in for a service mesh's chained CNI plugin, which records the addresses of the Pods."""

from __future__ import annotations

import sys

from tests.cluster.cluster import Cluster
from tests.cluster.migration.antctl import get

CALLS = "/run/mesh-calls"
PLUGIN = f"""#!{sys.executable} -IS
import json, os, sys
if os.environ["CNI_COMMAND"] == "ADD":
    result = json.load(sys.stdin)["prevResult"]
    with open("{CALLS}", "a") as calls:
        print(os.environ["CNI_CONTAINERID"], result["ips"][0]["address"].partition("/")[0], file=calls)
    json.dump(result, sys.stdout)
"""
APPEND = """
import json, pathlib
path = min(pathlib.Path("/etc/cni/net.d").glob("*.conflist"))
network = json.loads(path.read_text())
path.write_text(json.dumps(network | {"plugins": [*network["plugins"], {"type": "istio-cni"}]}))
"""


def install(cluster: Cluster) -> None:
    """Append the entry once. Like Istio's installer, nothing follows a later change of the first file."""
    for node in cluster.nodes:
        node.machine.run("install", "/dev/stdin", "/opt/cni/bin/istio-cni", input=PLUGIN)
        node.machine.run(sys.executable, "-c", APPEND)


def assert_called_once_for_each_pod(cluster: Cluster, selector: str) -> None:
    """Check the Pods that have started since the last check."""
    calls = []
    for node in cluster.nodes:
        calls += map(str.split, node.machine.shell(f"cat {CALLS}; : >{CALLS}").splitlines())
    sandboxes, addresses = zip(*calls, strict=True)
    assert len(set(sandboxes)) == len(sandboxes)
    assert {pod["status"]["podIP"] for pod in get(cluster, "pods", "-l", selector)} <= set(addresses)

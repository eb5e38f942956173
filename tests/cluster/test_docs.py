"""The commands of the operator's pages, in the cluster.

Those that would restart or remove what other tests need are sent as dry runs, which the API server checks.
test_restart.py restarts, and test_uninstalling.py removes.
"""

from __future__ import annotations

import os
import re

import pytest
import yaml

from tests.cluster.cluster import Cluster
from tests.docs.pages import DOCS, ROOT, code
from tests.docs.reader import SKIP, Reader
from tests.kubernetes import binaries

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]

DRY = "{} --dry-run=server"
AGENTS = "{} -l component=antrea-agent"  # of all objects, which take seconds
DRY_APPLY = {"apply -k": AGENTS + " --dry-run=server"}
KUBE_PROXY = """kubectl -n kube-system create configmap kube-proxy; kubectl create -f - <<END
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-proxy, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: kube-proxy}}
  template:
    metadata: {labels: {k8s-app: kube-proxy}}
    spec: {nodeSelector: {runs: nowhere}, containers: [{name: none, image: none, imagePullPolicy: Never}]}
END"""


@pytest.fixture(scope="module")
def reader(cluster: Cluster) -> Reader:
    kubectl = binaries.require("kubectl").parent
    own = cluster.directory.resolve() / "reader/my-cluster"
    own.mkdir(parents=True)
    base = os.path.relpath(ROOT / "deploy/overlays/userspace-datapath", own)
    [overlay] = code("get-started/install.md", "Apply the manifests", "yaml")
    (own / "kustomization.yaml").write_text(overlay.replace("../antrea-py/deploy", base))
    return Reader(own.with_name("antrea-py"), cluster.plane.admin, [kubectl], cluster.plane.machine.run)


def test_install(reader: Reader) -> None:
    """tests/kubernetes installs with this overlay, and test_install.py checks the installation."""
    reader.follow(
        "get-started/install.md",
        {"check installation": SKIP, **DRY_APPLY},
        only=["Apply the manifests", "Check health"],
    )


def test_troubleshooting(reader: Reader) -> None:
    assert "pod-to-pod-internode-connectivity passed" in reader.follow("operations/troubleshoot-node.md")
    assert any("node-1" in path.name for path in (reader.directory / "bundles").glob("*.tar.gz"))


def test_support_bundles(reader: Reader) -> None:
    """tests/agent/supportbundles follows the collection, with a file server."""
    reader.follow("operations/supportbundles.md", {"create secret": DRY, "monday": SKIP})
    assert any("node-2" in path.name for path in (reader.directory / "bundles").glob("*.tar.gz"))


def test_monitoring(reader: Reader) -> None:
    try:
        printed = reader.follow(
            "operations/monitoring.md", {"antctl proxy": "{} >>proxies.log 2>&1 & echo $! >>proxies"}
        )
    finally:
        reader.run("cat proxies.log; kill $(cat proxies)")
    named = re.findall(r"`(antrea_\w+)`", (DOCS / "operations/monitoring.md").read_text())
    reference = (DOCS / "reference/metrics.md").read_text()
    named += re.findall(r"### (antrea_(?:reconcile|kubernetes|agent_ovs_flow_ops)_\w+)", reference)
    gated_off = "flow_export|flow_aggregator|node_latency"  # in this cluster
    named = [name for name in named if not re.search(gated_off, name)]
    assert [name for name in named if f"# TYPE {name} " not in printed] == []


def test_upgrade(reader: Reader) -> None:
    """tests/e2e/test_upgrades.py replaces the processes."""
    reader.run("sed -i 's/newTag: [^}]*/newTag: next/' ../my-cluster/kustomization.yaml")
    diff = AGENTS + "  # exits with 1 and prints: image: registry.example/antrea-py:next"
    reader.follow(
        "operations/upgrade.md",
        {"antctl install": "{} --dry-run", "kubectl drain": DRY, "kubectl diff": diff, **DRY_APPLY},
    )
    saved = yaml.safe_load((reader.directory.parent / "antrea-resources.yaml").read_text())
    assert "Tier" in {each["kind"] for each in saved["items"]}


def test_migration(reader: Reader) -> None:
    """The tests in migration/ follow the rest of the page."""
    reader.run(KUBE_PROXY)
    instead = {"rollout restart": SKIP, "apply -k": SKIP, "delete validating": DRY, "delete deployment": DRY}
    reader.follow("get-started/migrate.md", instead, only=["Migrate by hand", "Replace kube-proxy"])
    assert "kube-proxy" not in reader.run("kubectl -n kube-system get daemonsets,configmaps")


def test_encryption(reader: Reader) -> None:
    """tests/kernel encrypts."""
    instead = {"create secret": DRY, "check installation": SKIP, **DRY_APPLY}
    reader.follow("tasks/encryption.md", instead | {"rollout restart": SKIP, "antrea-lab up": SKIP})

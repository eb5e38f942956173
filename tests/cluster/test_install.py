"""The result of `antctl install` from a wheel on two bare nodes."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.cluster import variant
from tests.cluster.cluster import Cluster
from tests.cluster.controlplane import ADDRESS
from tests.cluster.installation import API

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]


def test_install_has_chosen_the_settings_that_these_nodes_need(cluster: Cluster) -> None:
    files = json.loads(cluster.kubectl("-n", "kube-system", "get", "cm/antrea-config", "-o", "json"))["data"]
    agent, controller = (files[f"antrea-{name}.conf"].splitlines() for name in ("agent", "controller"))
    assert "ovsDatapathType: netdev" in agent
    override = f"kubeAPIServerOverride: {API}"
    replaces_kube_proxy = {"  proxyAll: true" in agent, override in agent, override in controller}
    assert replaces_kube_proxy == {not variant.KUBE_PROXY}
    assert "inspect-node" not in cluster.kubectl("get", "pods", "-A")


def test_check_installation_passes(cluster: Cluster) -> None:
    """manifests/dns.yaml resolves the Internet host of the check to the control plane's machine."""
    (empty := cluster.directory / "internet").mkdir()
    cluster.plane.machine.spawn(
        "internet", sys.executable, "-m", "http.server", "-b", ADDRESS, "-d", empty, "80"
    )
    done = cluster.antctl("check", "installation", "--network-policy-delay=5s", check=False)
    assert done.returncode == 0, done
    assert done.stdout.count("-connectivity passed") == 7, done


DEFAULT_DENY = """
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: default-deny}
spec: {priority: 1, appliedTo: [{podSelector: {}}], ingress: [{action: Drop}]}
"""
DENY_API = """
apiVersion: crd.antrea.io/v1beta1
kind: ClusterNetworkPolicy
metadata: {name: deny-api}
spec:
  priority: 1
  appliedTo: [{namespaceSelector: {matchLabels: {pod-security.kubernetes.io/enforce: restricted}}}]
  egress: [{action: Reject, ports: [{protocol: TCP, port: 6443}]}]
"""
# Kubelet admits this Pod, but starts nothing for it.
WAITING_POD = """
apiVersion: v1
kind: Pod
metadata: {{name: waiting-{}, labels: {{role: waiting}}}}
spec:
  nodeName: node-2
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 0
  containers: [{{name: a, image: a, volumeMounts: [{{name: a, mountPath: /a}}]}}]
  volumes: [{{name: a, hostPath: {{path: /missing, type: Directory}}}}]
"""
BLOCK_TUNNEL = """
table inet blocked { chain out { type filter hook postrouting priority 0; udp dport 6081 drop; }; }
"""


@contextmanager
def applied(cluster: Cluster, manifest: str) -> Iterator[None]:
    cluster.kubectl("apply", "-f", "-", input=manifest)
    try:
        yield
    finally:
        cluster.kubectl("delete", "-f", "-", input=manifest)


def install_with_blocked_tunnel(cluster: Cluster) -> str:
    machine = cluster.nodes[0].machine
    machine.run("nft", "-f", "-", input=BLOCK_TUNNEL)
    try:
        done = cluster.antctl("install", check=False)
    finally:
        machine.run("nft", "delete table inet blocked")
    assert done.returncode == 1, done.stdout
    return done.stderr


def test_upgrade_under_default_deny_succeeds_and_says_what_it_did_not_check(cluster: Cluster) -> None:
    with applied(cluster, DEFAULT_DENY):
        output = cluster.antctl("install").stdout
    assert "Not checked: connections, because your policies restrict the test Pods (default-deny)" in output


def test_upgrade_skips_the_checks_of_a_node_at_its_pod_limit(cluster: Cluster) -> None:
    limit = int(cluster.kubectl("get", "node/node-2", "-o", "jsonpath={.status.allocatable.pods}"))
    running = "--field-selector=spec.nodeName=node-2,status.phase=Running"
    count = limit - len(cluster.kubectl("get", "pods", "-A", "-o", "name", running).split())
    with applied(cluster, "---".join(map(WAITING_POD.format, range(count)))):
        done = cluster.antctl("install", "--set=auditLogging.maxAge=27")
        phases = cluster.kubectl(
            "get", "pods", "-l", "role=waiting", "-o", "jsonpath={.items[*].status.phase}"
        )
    assert "no room for another Pod: node-2" in done.stderr
    assert "A NetworkPolicy closed their other port on node-1." in done.stdout
    assert phases.split() == ["Pending"] * count


def test_blocked_tunnel_port_fails_the_installation(cluster: Cluster) -> None:
    assert "a Pod on node-1 cannot reach a Pod on node-2" in install_with_blocked_tunnel(cluster)


def test_policy_excuses_only_the_connections_that_it_denies(cluster: Cluster) -> None:
    with applied(cluster, DENY_API):
        error = install_with_blocked_tunnel(cluster)
    assert "a Pod on node-1 cannot reach a Pod on node-2" in error
    assert "the Kubernetes API at" not in error

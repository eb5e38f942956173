"""Pods, Services and NodePorts from every node."""

from __future__ import annotations

import json
import sys

import pytest

from tests.cluster.cluster import Cluster
from tests.cluster.installation import MANIFESTS
from tests.deploy.image import ROOT

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]

NAME = "web.web.svc.cluster.local"
ASK = """
for to in "$@"; do
    printf "%s " "$to"
    curl -s -m 20 "http://$to/hostname" || printf "failed: %s" $?
    echo
done
"""


def _at(ip: str, port: int) -> str:
    return f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}"


@pytest.mark.core
def test_pods_reach_pods_services_and_node_ports_from_each_node(cluster: Cluster) -> None:
    cluster.kubectl("apply", "-f", MANIFESTS / "web.yaml")
    cluster.kubectl("-n", "web", "rollout", "status", "--timeout=300s", "daemonset/web")
    pods = json.loads(cluster.kubectl("-n", "web", "get", "pods", "-o", "json"))["items"]
    owners = {_at(ip["ip"], 8080): pod["metadata"]["name"] for pod in pods for ip in pod["status"]["podIPs"]}
    names = set(owners.values())
    node_ports = [_at(address, 30080) for node in cluster.nodes for address in node.addresses]
    assert len(owners) == len(node_ports)
    assert {pod["spec"]["nodeName"] for pod in pods} == {node.name for node in cluster.nodes}

    service = cluster.kubectl("-n", "web", "get", "service", "web", "-o", "jsonpath={.spec.clusterIPs[*]}")
    # The cluster's DNS hears of a new Service a moment later than the agents.
    known = f"until getent hosts {NAME}; do sleep 0.2; done"
    cluster.kubectl("-n", "web", "exec", next(iter(names)), "--", "timeout", "60", "sh", "-c", known)
    shared = [*(_at(ip, 80) for ip in service.split()), NAME, *node_ports]
    for name in names:
        answers = cluster.kubectl("-n", "web", "exec", name, "--", "sh", "-c", ASK, "sh", *owners, *shared)
        answered = dict(line.split(" ", 1) for line in answers.splitlines())
        assert {to: answered[to] for to in owners} == owners
        assert {to for to in shared if answered[to] not in names} == set(), answers


def test_antctl_looks_at_a_node_with_an_image_that_it_has(cluster: Cluster) -> None:
    """The cluster reaches no registry."""
    antctl = [sys.executable, "-m", "antctl.main", "check", "cluster", "--kubeconfig", cluster.plane.admin]
    printed = cluster.plane.machine.run("env", "-C", ROOT, *antctl, check=False).stdout
    assert "Test check-cni-existence passed: Antrea's configuration is there already" in printed

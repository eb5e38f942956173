"""antctl migrate from a plugin that cannot run beside antrea-py, and back. The tests run in order."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.cluster import installation
from tests.cluster.cluster import Cluster, bare
from tests.cluster.migration import plugins
from tests.cluster.migration.antctl import (
    IMAGE,
    UNCHECKED,
    get,
    kill_and_roll_back,
    kill_in_both_directions,
    migrate,
    migrate_with_kills,
    roll_back_with_kills,
)
from tests.cluster.migration.probes import POLICY, Probes
from tests.support import periods

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(3600)]

START = [IMAGE, "--set=ovsDatapathType=netdev", *(f"--set={each}" for each in periods.ASSIGNMENTS)]
OBJECTS = """
apiVersion: crd.projectcalico.org/v1
kind: GlobalNetworkPolicy
metadata: {name: default.deny-all}
---
apiVersion: crd.projectcalico.org/v1
kind: IPPool
metadata: {name: default}
spec: {cidr: 10.10.0.0/16}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: apps}
spec: {minAvailable: 1, selector: {matchLabels: {role: app}}}
"""
POOL = '{"spec": {"cidr": "%s"}}'
CALICO_IS_DOWN = '{"status": {"conditions": [{"type": "NetworkUnavailable", "status": "True"}]}}'


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with bare(nodes=2, kube_proxy=True) as started:
        plugins.install_calico(started)
        started.kubectl("apply", "-f", "-", input=f"{POLICY}---{OBJECTS}")
        installation.start_dns(started.plane, started.nodes)
        started.kubectl("-n", "kube-system", "rollout", "status", "--timeout=300s", "deployment/coredns")
        yield started


@pytest.fixture(scope="module")
def probes(cluster: Cluster) -> Probes:
    return Probes(cluster)


@contextmanager
def dns_without_endpoints(cluster: Cluster) -> Iterator[None]:
    """Like a plugin's leftover programs, this breaks a Service whose Pods are Ready."""
    patch = ("-n", "kube-system", "patch", "service/kube-dns", "-p")
    cluster.kubectl(*patch, '{"spec": {"selector": {"outdated": "true"}}}')
    yield
    cluster.kubectl(*patch, '{"spec": {"selector": {"outdated": null}}}')


def uids(cluster: Cluster) -> list[str]:
    return [pod["metadata"]["uid"] for pod in get(cluster, "pods")]


def assert_only_calico_is_left(cluster: Cluster, probes: Probes) -> None:
    probes.wait_until_connected()
    assert [address.rpartition(".")[0] for address in probes.addresses().values()] == ["10.10.0"] * 2
    assert "antrea" not in cluster.kubectl("get", "configmaps,crds,daemonsets,leases", "-A")
    for node in cluster.nodes:
        assert node.machine.shell("ls /etc/cni/net.d").split() == ["10-calico.conflist"]


def test_it_lists_the_plugins_own_policies_and_stops(cluster: Cluster, probes: Probes) -> None:
    output = migrate(cluster, *START, fails=True, answer="n\n")
    assert "All Pod traffic pauses" in output
    assert "will no longer be enforced: GlobalNetworkPolicy default.deny-all" in output
    assert "PodDisruptionBudgets: default/apps" in output
    assert "all Nodes move at once" in migrate(cluster, *START, "--yes", "--nodes=node-1", fails=True)
    assert "antrea" not in cluster.kubectl("get", "configmaps,crds,leases", "-A")


def test_it_refuses_a_pod_cidr_that_overlaps_a_network_of_a_host(cluster: Cluster, probes: Probes) -> None:
    machine = cluster.nodes[1].machine
    machine.shell("ip link add docker0 type bridge; ip address add 10.10.255.1/16 dev docker0")
    output = migrate(cluster, *START, "--yes", fails=True)
    machine.shell("ip link delete docker0")
    assert re.search(r"on node-2, the Pod range \S+ overlaps 10.10.255.1/16 of the device docker0", output)
    assert "antrea" not in cluster.kubectl("get", "configmaps,crds,leases", "-A")


def test_cut_over_restarts_the_sandboxes_of_the_same_pods(cluster: Cluster, probes: Probes) -> None:
    pods = uids(cluster)
    cluster.kubectl("patch", "node/node-2", "--subresource=status", "-p", CALICO_IS_DOWN)
    with dns_without_endpoints(cluster):
        assert "cannot reach the cluster's DNS" in migrate(cluster, *START, answer="y\n", fails=True)
    output = migrate(cluster)
    for result in (
        "a Service with Pod endpoints",
        "closed their other port",
        "DNS answered",
        "are Ready again",
    ):
        assert result in output
    assert probes.intruded() == set()
    assert uids(cluster) == pods
    assert [node["spec"].get("taints") for node in get(cluster, "nodes")] == [None, None]
    assert "calico-node" not in cluster.kubectl("-n", "kube-system", "get", "daemonsets,pods")
    for node in cluster.nodes:
        state = node.machine.shell("ip route; iptables-save")
        assert "bird" not in state
        assert "cali-" not in state


def test_rollback_restores_the_plugin_and_fails_until_it_denies(cluster: Cluster, probes: Probes) -> None:
    assert "pass that a NetworkPolicy denies" in migrate(cluster, "--rollback", "--yes", fails=True)
    for node in cluster.nodes:  # the stand-in enforces no policy by itself
        node.machine.shell("iptables -A cali-FORWARD -p tcp --dport 8081 -j DROP")
    assert "are Ready again" in migrate(cluster, "--rollback")
    assert_only_calico_is_left(cluster, probes)


def test_killed_migration_resumes_and_rolls_back(cluster: Cluster, probes: Probes) -> None:
    probes.recreate_restarted()
    kill_in_both_directions(cluster, *START, UNCHECKED, "--yes")
    assert_only_calico_is_left(cluster, probes)


def test_node_that_loses_the_api_undoes_the_step_and_can_be_rolled_back(
    cluster: Cluster, probes: Probes
) -> None:
    probes.recreate_restarted()
    api = get(cluster, "endpointslices", "--field-selector=metadata.name=kubernetes")[0]
    route, machine = f"{api['endpoints'][0]['addresses'][0]}/32", cluster.nodes[1].machine
    cluster.kubectl("patch", "ippools.crd.projectcalico.org/default", "--type=merge", "-p", POOL % route)
    machine.shell(f"ip route add {route} dev eth0 proto 80; ip route add blackhole {route} metric 9")
    output = migrate(cluster, *START, UNCHECKED, "--yes", fails=True)
    assert "failed on node-2: the Node lost its connection to the Kubernetes API" in output
    migrate(cluster, "--rollback", "--yes", UNCHECKED)
    assert_only_calico_is_left(cluster, probes)
    machine.shell(f"ip route delete blackhole {route} metric 9; ip route delete {route}")
    cluster.kubectl(
        "patch", "ippools.crd.projectcalico.org/default", "--type=merge", "-p", POOL % "10.10.0.0/16"
    )


@pytest.mark.soak("test_killed_migration_resumes_and_rolls_back")
def test_killed_at_each_step_it_resumes_in_both_directions(cluster: Cluster, probes: Probes) -> None:
    probes.recreate_restarted()
    migrate_with_kills(cluster, *START, UNCHECKED, "--yes")
    assert probes.intruded() == set()
    roll_back_with_kills(cluster, "--yes")
    assert_only_calico_is_left(cluster, probes)


@pytest.mark.soak("test_killed_migration_resumes_and_rolls_back")
@pytest.mark.timeout(7200)
def test_killed_at_each_step_it_rolls_back(cluster: Cluster, probes: Probes) -> None:
    for count in itertools.count(1):
        probes.recreate_restarted()
        is_killed = kill_and_roll_back(cluster, count, *START, UNCHECKED, "--yes")
        assert_only_calico_is_left(cluster, probes)
        if not is_killed:
            break

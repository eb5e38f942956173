"""antctl migrate from Flannel and back, on three Nodes with real kubelets. The tests run in order."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

import pytest

from tests.cluster import images
from tests.cluster.cluster import Cluster, bare
from tests.cluster.migration import mesh, plugins
from tests.cluster.migration.antctl import (
    IMAGE,
    UNCHECKED,
    get,
    kill_and_roll_back,
    kill_in_both_directions,
    killed_after,
    migrate,
    migrate_with_kills,
    roll_back_with_kills,
    stages,
)
from tests.cluster.migration.probes import POLICY, Probes
from tests.support import periods

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(3600)]

NODES = ["node-1", "node-2", "node-3"]
START = [IMAGE, "--set=ovsDatapathType=netdev", *(f"--set={each}" for each in periods.ASSIGNMENTS)]
WEB = f"""
apiVersion: apps/v1
kind: Deployment
metadata: {{name: web}}
spec:
  replicas: 2
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{{name: web, image: "{images.PAUSE}"}}]
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference: {{matchFields: [{{key: metadata.name, operator: In, values: [node-1]}}]}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{name: web}}
spec: {{minAvailable: 2, selector: {{matchLabels: {{app: web}}}}}}
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with bare(nodes=3, kube_proxy=True) as started:
        plugins.install_flannel(started)
        started.kubectl("apply", "-f", "-", input=f"{POLICY}---{WEB}")
        started.kubectl("rollout", "status", "--timeout=300s", "deployment/web")
        yield started


@pytest.fixture(scope="module")
def probes(cluster: Cluster) -> Probes:
    started = Probes(cluster)
    mesh.install(cluster)
    return started


def allow_evictions(cluster: Cluster) -> None:
    cluster.kubectl("patch", "pdb/web", "-p", '{"spec": {"minAvailable": 1}}')


def host_state(cluster: Cluster) -> str:
    script = "ls /etc/cni/net.d /opt/cni/bin; ip -brief link; ip route; iptables-save; nft list tables"
    script += "; grep -oh istio-cni /etc/cni/net.d/*.conflist || true"
    return "".join(node.machine.shell(script) for node in cluster.nodes)


def assert_only_flannel_is_left(cluster: Cluster) -> None:
    assert "antrea" not in host_state(cluster).lower()
    kinds = "crds,apiservices,clusterroles,configmaps,daemonsets,deployments,leases,secrets,services"
    assert "antrea" not in cluster.kubectl("get", kinds, "-A", "-o", "name")
    assert "antrea.io" not in cluster.kubectl("get", "nodes,networkpolicies", "-o", "yaml")
    assert not any(node["spec"].get("unschedulable") for node in get(cluster, "nodes"))


def test_plan_names_the_pods_and_the_connections_that_will_close(cluster: Cluster, probes: Probes) -> None:
    plan = migrate(cluster, "--dry-run")
    assert "Found Flannel." in plan
    assert "node-1, evicted: default/web-" in plan
    assert "node-2, restarted in place: default/app-node-2, default/intruder-node-2" in plan
    assert "closes: default/intruder-node-1, default/intruder-node-2, default/intruder-node-3" in plan
    assert "allow no disruption now, so antctl will wait for them: default/web" in plan
    assert "stand-in" in plan
    assert "--network-policies=stage" in migrate(cluster, *START, fails=True)
    assert_only_flannel_is_left(cluster)


def test_disruption_budget_stops_the_migration_before_the_node_changes(
    cluster: Cluster, probes: Probes
) -> None:
    pods = cluster.kubectl("get", "pods", "-o", "name")
    migrate(cluster, *START, UNCHECKED, "--nodes=node-9", fails=True)
    with probes.recording() as recording:
        flags = [*START, UNCHECKED, "--network-policies=stage"]
        assert killed_after(cluster, "unschedulable", cluster.directory / "start", *flags)
        assert "0/3 Nodes moved" in cluster.antctl("status", check=False).stdout
        assert "is in progress" in cluster.antctl("install", check=False).stderr
        assert "disruption budget" in migrate(cluster, "--wait=5s", fails=True)
    assert recording.of("pod", "service", "long").failures() == []
    assert cluster.kubectl("get", "pods", "-o", "name") == pods
    allow_evictions(cluster)


@pytest.mark.parametrize("node", NODES[:2])
def test_other_nodes_keep_their_connections_while_one_moves(
    cluster: Cluster, probes: Probes, node: str
) -> None:
    with probes.recording() as recording:
        output = migrate(cluster, f"--nodes={node}")
    assert "They reached each other" in output
    assert "are Ready again" in output
    assert stages(cluster)[node] == "moved"
    traffic = recording.of("pod", "service", "long")
    assert traffic.without(node).failures() == []
    assert [each for each in traffic if each.result.startswith("source=")] == []
    assert all(pod["spec"]["nodeName"] != node for pod in get(cluster, "pods", "-l", "app=web"))


def test_staged_policies_close_nothing_until_they_are_enforced(cluster: Cluster, probes: Probes) -> None:
    probes.wait_for_intrusions()
    assert "first run's answer" in migrate(cluster, "--network-policies=enforce", fails=True)
    cluster.kubectl("annotate", "networkpolicy/apps", "policy.antrea.io/enforcement-")
    status = cluster.antctl("status", "--wait=2m").stdout
    assert "in progress, from Flannel: 2/3 Nodes moved" in status
    assert "1 not confirmed by Nodes that have not moved" in status
    assert probes.intruded() == {"node-3"}


def test_last_node_completes_the_migration_and_removes_flannel(cluster: Cluster, probes: Probes) -> None:
    agents = cluster.kubectl("-n", "kube-system", "get", "pods", "-l", "app=antrea", "-o", "name").split()
    with probes.recording() as recording:
        assert "All Nodes run antrea-py" in migrate(cluster, UNCHECKED)
    assert recording.of("pod", "service", "long").without("node-3").failures() == []
    assert probes.intruded() == set()
    assert stages(cluster) == {}
    assert set(agents) < set(cluster.kubectl("-n", "kube-system", "get", "pods", "-o", "name").split())
    state = host_state(cluster).lower()
    assert [name for name in ("flannel.1", "flannel-", "cni0", "/25", "migration") if name in state] == []
    assert "Migration" not in cluster.antctl("status", "--wait=2m").stdout
    assert state.count("istio-cni") == 2 * len(NODES)  # the plugin, and its entry in Antrea's file
    mesh.assert_called_once_for_each_pod(cluster, "role=app")
    mesh.wait_for_installers(cluster)


def test_rollback_after_completion_restores_flannel(cluster: Cluster, probes: Probes) -> None:
    assert "allow what these deny: default/apps" in migrate(cluster, "--rollback", fails=True, answer="n\n")
    with probes.recording() as recording:
        migrate(cluster, "--rollback", "--nodes=node-2", answer="y\n")
    assert recording.of("pod", "service", "long").without("node-2").failures() == []
    assert "0/1 realized; 1 not confirmed" in cluster.antctl("status", "--wait=2m").stdout
    with probes.recording() as recording:
        migrate(cluster, "--rollback", "--yes", UNCHECKED)
    assert [each for each in recording if each.result.startswith("source=")] == []
    assert_only_flannel_is_left(cluster)
    mesh.assert_called_once_for_each_pod(cluster, "role=app")
    cluster.kubectl("-n", "kube-system", "delete", mesh.INSTALLER, "--cascade=foreground")


def test_killed_migration_resumes_and_rolls_back(cluster: Cluster, probes: Probes) -> None:
    allow_evictions(cluster)
    probes.recreate_restarted()
    kill_in_both_directions(cluster, *START, UNCHECKED, "--network-policies=stage")
    probes.wait_until_connected()
    assert_only_flannel_is_left(cluster)


@pytest.mark.soak("test_killed_migration_resumes_and_rolls_back")
def test_killed_at_each_step_it_resumes_in_both_directions(cluster: Cluster, probes: Probes) -> None:
    allow_evictions(cluster)
    probes.recreate_restarted()
    migrate_with_kills(cluster, *START, UNCHECKED, "--network-policies=enforce")
    assert probes.intruded() == set()
    roll_back_with_kills(cluster, "--yes")
    probes.wait_until_connected()
    assert_only_flannel_is_left(cluster)


@pytest.mark.soak("test_killed_migration_resumes_and_rolls_back")
@pytest.mark.timeout(14400)
def test_killed_at_each_step_it_rolls_back(cluster: Cluster, probes: Probes) -> None:
    allow_evictions(cluster)
    for count in itertools.count(1):
        probes.recreate_restarted()
        with probes.recording() as recording:
            is_killed = kill_and_roll_back(cluster, count, *START, UNCHECKED, "--network-policies=stage")
        assert recording.of("pod", "service", "long").without(*probes.restarted()).failures() == []
        assert [each for each in recording if each.result.startswith("source=")] == []
        assert_only_flannel_is_left(cluster)
        if not is_killed:
            break

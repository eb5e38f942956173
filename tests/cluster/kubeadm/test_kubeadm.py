"""The manual's commands on a kubeadm cluster. The tests change one cluster in order."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from agent.container.install_cni import has_datapath
from tests.cluster.installation import REPOSITORY, TAG
from tests.cluster.kubeadm.cluster import Cluster, created
from tests.cluster.machine import MachineError
from tests.deploy import helm, wheel
from tests.docs.reader import SKIP, Reader
from tests.kubernetes import binaries
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(3600)]

SERVICE_NAME = "web.web.svc.cluster.local"
TIMED_OUT = "curl exited with 28"
# Prints a line for each host: the name of the Pod that responded, or curl's exit status.
REQUESTS = """
for host in "$@"; do
    curl -s -m 3 "http://$host:8080/hostname" || printf "curl exited with %s" $?
    echo
done
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with created() as started:
        yield started


@pytest.fixture(scope="module")
def reader(cluster: Cluster) -> Reader:
    programs = [wheel.install(cluster.directory / "wheel").parent, binaries.require("kubectl").parent]

    def run(*command: str, check: bool, timeout: float) -> Any:
        return cluster.gateway.run(*command, check=check, timeout=timeout)  # a reboot replaces the gateway

    return Reader(cluster.directory / "reader", cluster.kubeconfig, programs, run)


def items(cluster: Cluster, *arguments: str) -> list[Any]:
    return list(json.loads(cluster.kubectl("get", *arguments, "-o", "json"))["items"])


def addresses(cluster: Cluster, app: str) -> dict[str, str]:
    """Return the addresses of a DaemonSet's Pods by name. Each Node must have one."""
    pods = items(cluster, "pods", "-n", "web", "-l", f"app={app}")
    running = [pod for pod in pods if "podIP" in pod["status"]]
    assert sorted(pod["spec"]["nodeName"] for pod in running) == [node.name for node in cluster.nodes]
    return {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in running}


def request(cluster: Cluster, pod: str, *hosts: str) -> list[str]:
    return cluster.kubectl("-n", "web", "exec", pod, "--", "sh", "-c", REQUESTS, "sh", *hosts).splitlines()


def check_network(cluster: Cluster, reader: Reader) -> None:
    """Check from every Node: Pods on all Nodes, a Service, CoreDNS and a policy. Then check the status."""
    cluster.kubectl("apply", "-f", Path(__file__).with_name("workloads.yaml"))
    service = cluster.kubectl("-n", "web", "get", "service/web", "-o", "jsonpath={.spec.clusterIP}")

    def allowed() -> tuple[dict[str, str], dict[str, str]]:
        web, strangers = addresses(cluster, "web"), addresses(cluster, "stranger")
        for pod in web:
            assert request(cluster, pod, *web.values()) == list(web)
            assert set(request(cluster, pod, service, SERVICE_NAME)) <= set(web)
        for pod in strangers:
            assert request(cluster, pod, *strangers.values()) == list(strangers)
        return web, strangers

    web, strangers = wait_until(
        allowed,
        lambda: cluster.kubectl("get", "pods", "-A", "-o", "wide"),
        timeout=600,
        interval=2,
        ignoring=(AssertionError, MachineError),
    )
    for pod in strangers:
        assert set(request(cluster, pod, *web.values(), service)) == {TIMED_OUT}
    reader.follow("get-started/install.md", {"check installation": SKIP}, only=["Check health"])


def install_with_antctl(reader: Reader) -> str:
    # Namespaces need the userspace datapath, which antctl chooses only if the kernel has no other.
    instead = {"antctl install": "{} --set ovsDatapathType=netdev"} if has_datapath() else {}
    return reader.follow("get-started/install.md", instead, only=["Install with antctl"])


def test_kubeadm_leaves_a_tainted_node_whose_coredns_waits_for_a_pod_network(cluster: Cluster) -> None:
    def phases() -> dict[str, str]:
        pods = items(cluster, "pods", "-A")
        labels = [pod["metadata"]["labels"] for pod in pods]
        names = [each.get("component") or each["k8s-app"] for each in labels]
        return {name: pod["status"]["phase"] for name, pod in zip(names, pods, strict=True)}

    running = ("etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy")
    wait_until(phases, equals=dict.fromkeys(running, "Running") | {"kube-dns": "Pending"}, timeout=300)
    [node] = items(cluster, "nodes")
    taints = {taint["key"] for taint in node["spec"]["taints"]}
    assert taints == {"node-role.kubernetes.io/control-plane", "node.kubernetes.io/not-ready"}


def test_antctl_installs_on_the_control_plane_alone(cluster: Cluster, reader: Reader) -> None:
    install_with_antctl(reader)
    assert "proxyAll: true" not in cluster.kubectl("-n", "kube-system", "get", "cm/antrea-config", "-oyaml")
    check_network(cluster, reader)


def test_joined_node_gets_the_network(cluster: Cluster, reader: Reader) -> None:
    cluster.join("worker-1")
    check_network(cluster, reader)


def test_antctl_installs_again_on_both_nodes(cluster: Cluster, reader: Reader) -> None:
    install_with_antctl(reader)
    check_network(cluster, reader)


def test_helm_installs_after_antctl_has_uninstalled(cluster: Cluster, reader: Reader) -> None:
    reader.follow("operations/uninstall.md", {"uninstall": "{} --yes"}, only=["Uninstall with antctl"])
    values = {"image": {"repository": REPOSITORY, "tag": TAG}, "ovs": {"datapathType": "netdev"}}
    (directory := cluster.directory / "helm").mkdir()
    cluster.gateway.shell(helm.script("Install", directory, cluster.kubeconfig, values))
    cluster.kubectl("delete", "pods", "-A", "--field-selector=spec.hostNetwork=false", timeout=900)
    check_network(cluster, reader)


def test_node_that_joins_after_helm_gets_the_network(cluster: Cluster, reader: Reader) -> None:
    cluster.join("worker-2")
    check_network(cluster, reader)


def test_network_returns_after_a_reboot_of_all_nodes(cluster: Cluster, reader: Reader) -> None:
    cluster.reboot()
    check_network(cluster, reader)

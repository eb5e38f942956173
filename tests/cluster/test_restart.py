"""Agents and Open vSwitch replaced, one node after the other, while Pods of two nodes talk."""

from __future__ import annotations

import functools
import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

import pytest

from tests.cluster.cluster import Cluster
from tests.cluster.installation import MANIFESTS, follow
from tests.deploy import helm
from tests.deploy.helm import UPGRADE
from tests.deploy.image import NAME, ROOT
from tests.e2e import echo
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.timeout(1800)]

# Seconds for the last messages. TCP sends them again, in ever longer intervals; UDP never.
PATIENCE = {"tcp": 120, "udp": 2}
SILENCE = 15.0  # seconds: about one, on a machine that has time
EXPORTING = {"featureGates": {"FlowExporter": True}, "flowExporter": {"enable": True}}
Counted = dict[str, float]  # sent, echoed, longest_gap (seconds)


@pytest.fixture(scope="module", autouse=True)
def _managed_by_helm(cluster: Cluster) -> None:
    follow("Move from kustomize to Helm", cluster.plane, cluster.directory / "helm")
    cluster.antctl("status", "--wait=15m")


@pytest.fixture(scope="module")
def addresses(cluster: Cluster) -> Iterator[dict[str, str]]:
    """Of the server and its Service."""
    cluster.kubectl("create", "namespace", "talk")
    cluster.kubectl("-n", "talk", "create", "configmap", "echo", f"--from-file={echo.__file__}")
    cluster.kubectl(
        "apply", "-f", "-", input=(MANIFESTS / "talk.yaml").read_text().replace("ANTREA_IMAGE", NAME)
    )
    cluster.kubectl("-n", "talk", "wait", "--for=condition=Ready", "--timeout=300s", "pods", "--all")
    yield {
        "pod": cluster.kubectl("-n", "talk", "get", "pod", "server", "-o", "jsonpath={.status.podIP}"),
        "service": cluster.kubectl(
            "-n", "talk", "get", "service", "echo", "-o", "jsonpath={.spec.clusterIP}"
        ),
    }
    cluster.kubectl("delete", "namespace", "talk")


@contextmanager
def talking(cluster: Cluster, pod: str, protocol: str, host: str) -> Iterator[subprocess.Popen[str]]:
    """A message every 50 ms until the program's input is closed; then it says what came back."""
    settings = ["ECHO_INTERVAL=0.05", f"ECHO_PATIENCE={PATIENCE[protocol]}"]
    words = ["env", *settings, "python3", "/echo/echo.py", "talk", protocol, host, "9000"]
    with cluster.plane.talk("-n", "talk", "exec", "-i", pod, "--", *words) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "talking\n"
        yield process


def replace(
    cluster: Cluster, workload: str, addresses: dict[str, str], begin: Callable[[], object]
) -> dict[tuple[str, str, str], Counted]:
    """What was said meanwhile, by who spoke, how and to whom."""
    with ExitStack() as stack:
        processes = {
            (pod, protocol, where): stack.enter_context(talking(cluster, pod, protocol, host))
            for where, host in addresses.items()
            for pod, protocol in (("friend", "tcp"), ("friend", "udp"), ("stranger", "udp"))
        }
        begin()
        cluster.kubectl("-n", "kube-system", "rollout", "status", "--timeout=900s", workload)
        found = {
            key: json.loads(process.communicate("", timeout=180)[0]) for key, process in processes.items()
        }
    print(workload, *found.items(), sep="\n  ")
    return found


def test_helm_upgrade_keeps_edits_upgrades_crds_and_costs_no_packet(
    cluster: Cluster, addresses: dict[str, str]
) -> None:
    kubectl = functools.partial(cluster.kubectl, "-n", "kube-system")
    settings = kubectl("get", "configmap/antrea-config", "-o", r"jsonpath={.data.antrea-agent\.conf}")
    edit = {"data": {"antrea-agent.conf": settings + "fqdnCacheMinTTL: 17\n"}}
    kubectl("patch", "configmap/antrea-config", "-p", json.dumps(edit))
    crds = ("get", "crd/egresses.crd.antrea.io", "-o", "jsonpath={.spec}")
    current = kubectl(*crds)
    assert "caBundle" in current
    older = [{"op": "remove", "path": "/spec/versions/0/additionalPrinterColumns"}]
    kubectl("patch", crds[1], "--type=json", "-p", json.dumps(older))

    controller = ("get", "deployment/antrea-controller", "-o", "jsonpath={.metadata.generation}")
    generation = kubectl(*controller)

    upgrade = functools.partial(follow, UPGRADE, cluster.plane, cluster.directory / "helm", **EXPORTING)
    found = replace(cluster, "daemonset/antrea-agent", addresses, upgrade)

    running = kubectl("exec", "daemonset/antrea-agent", "--", "cat", "/etc/antrea/antrea-agent.conf")
    assert {"fqdnCacheMinTTL: 17", "  FlowExporter: true"} <= set(running.splitlines())
    assert kubectl(*crds) == current
    assert kubectl(*controller) == generation
    for (pod, *_), counted in found.items():
        assert counted["echoed"] == (counted["sent"] if pod == "friend" else 0), found


def test_the_flow_aggregators_chart_shows_a_conversation(cluster: Cluster, addresses: dict[str, str]) -> None:
    """It stands here because the upgrade before it has given the agents these values already."""
    plane = cluster.plane
    for heading in (UPGRADE, "Install the flow aggregator"):
        follow(heading, plane, cluster.directory / "helm", **EXPORTING)
    antctl = ["env", "-C", ROOT, f"KUBECONFIG={plane.admin}", sys.executable, "-m", "antctl.main", "flows"]
    try:
        with talking(cluster, "friend", "tcp", addresses["service"]):
            cluster.kubectl(
                "wait", "--for=condition=Available", "--timeout=300s", "apiservice/v1alpha1.flow.antrea.io"
            )
            flows = functools.partial(plane.machine.run, *antctl, check=False)
            found = wait_until(
                lambda: re.search("friend.*server", flows().stdout), flows, timeout=300, interval=2
            )
            print(found.string)
    finally:
        print(cluster.kubectl("-n", "flow-aggregator", "logs", "deployment/flow-aggregator", check=False))
        plane.machine.run(
            helm.require(), f"--kubeconfig={plane.admin}", "uninstall", "-n", *["flow-aggregator"] * 2
        )


def test_replacing_open_vswitch_ends_no_conversation(cluster: Cluster, addresses: dict[str, str]) -> None:
    restart = ("-n", "kube-system", "rollout", "restart", "daemonset/antrea-ovs")
    found = replace(cluster, restart[-1], addresses, lambda: cluster.kubectl(*restart))
    for (pod, protocol, _), counted in found.items():
        if pod == "stranger":
            assert counted["echoed"] == 0, found
        elif protocol == "tcp":
            assert counted["echoed"] == counted["sent"], found
        else:
            assert counted["longest_gap"] < SILENCE, found

"""``kubectl apply -k deploy/`` on a real cluster, and what then runs with what the manifests give."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.kubernetes import binaries
from tests.kubernetes.deployed import SETTINGS
from tests.support.patience import stretched

ROOT = Path(__file__).parents[2]
OVERLAYS = sorted(path.name for path in (ROOT / "deploy" / "overlays").glob("*") if path.is_dir())
pytestmark = [pytest.mark.kubernetes, pytest.mark.lab, pytest.mark.timeout(960)]


@pytest.fixture(scope="module")
def deployed(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    """The scenario of tests.kubernetes.deployed, once for all tests of this file."""
    result = tmp_path_factory.mktemp("deployed") / "result.json"
    command = ["unshare", "--net", "--mount", "--propagation", "private", sys.executable, "-m"]
    done = subprocess.run(
        [*command, "tests.kubernetes.deployed", str(result)],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=900,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return dict(json.loads(result.read_text()))


def test_everything_is_created_and_a_second_time_unchanged(deployed: dict[str, Any]) -> None:
    assert all(line.endswith(" created") for line in deployed["applied"])
    assert [line for line in deployed["applied again"] if not line.endswith(" unchanged")] == []


def test_settings_of_ones_own_stay(deployed: dict[str, Any]) -> None:
    assert [line for line in deployed["own settings applied again"] if not line.endswith(" unchanged")] == []
    settings = deployed["settings"]
    assert {name: settings[name] for name in SETTINGS} == SETTINGS
    assert '"type": "antrea"' in settings["antrea-cni.conflist"], "what is not set comes from the project"


def test_the_groups_are_available_and_the_controller_says_where_it_is(deployed: dict[str, Any]) -> None:
    assert len(deployed["available"]) == 4
    assert deployed["controller info"] == {"pod": True, "node": "node-1"}


def test_the_agent_is_healthy_and_connected(deployed: dict[str, Any]) -> None:
    assert deployed["agent info"] == {"subnets": ["10.89.0.0/24"], "node": "node-1"}


def test_antctl_with_its_own_account_asks_controller_and_agent(deployed: dict[str, Any]) -> None:
    assert "controllerVersion: v2.7.0" in deployed["antctl version"]
    assert "Antrea Agent Feature Gates" in deployed["antctl get featuregates"]
    assert "K8sNetworkPolicy:default/web" in deployed["antctl get networkpolicy"]
    assert deployed["agent's own API"] == "node-1"


@pytest.mark.parametrize(
    ("words", "printed"),
    [
        ("version", "agentVersion: v2.7.0"),
        ("log-level", "0\n"),
        ("get agentinfo", "node-1 Healthy 10.89.0.0/24 1 "),
        ("get podinterface", "default web "),
        ("get networkpolicy", "K8sNetworkPolicy:default/web"),
        ("get appliedtogroup", "default/web"),
        ("get addressgroup", "NAME POD-IPS NODE-IPS"),
        ("get ovsflows -T IngressDefaultRule", "priority=200,reg1="),
        ("get featuregates", "Antrea Agent Feature Gates"),
        ("trace-packet -S default/web -D default/kubernetes -f tcp,tcp_dst=443", "Flow: tcp,in_port="),
        ("supportbundle", "Created bundle under /mnt/bundle_agent_"),
    ],
)
def test_antctl_asks_the_agent_in_its_pod(words: str, printed: str, deployed: dict[str, Any]) -> None:
    assert printed in re.sub(" +", " ", deployed["antctl on the node"][words])


def test_a_packet_is_traced_from_every_pod_of_antrea(deployed: dict[str, Any]) -> None:
    ending = "Succeeded: Leaves the pod network on Node node-1"
    assert deployed["antctl traceflow"] == {"antrea-agent": ending, "antrea-controller": ending}


def test_antctl_proxy_reaches_the_agent_at_its_nodes_address(deployed: dict[str, Any]) -> None:
    assert deployed["antctl proxy"] == ["web"]


def test_support_bundles_show_the_node(deployed: dict[str, Any]) -> None:
    assert deployed["bundle files"] == ["agent_node-1.tar.gz", "clusterinfo", "controller.tar.gz"]
    agent = deployed["bundles"]["agent_node-1.tar.gz"]
    for name, text in {
        "agentinfo": '"version": "v2.7.0',
        "podinterfaces": '"name": "web"',
        "networkpolicies": '"name":"web"',
        "appliedtogroups": '"kind":"AppliedToGroupList"',
        "addressgroups": '"kind":"AddressGroupList"',
        "flows": "table=IngressDefaultRule",
        "groups": "OFPST_GROUP_DESC reply",
        "ovsports": "(antrea-gw0)",
        "nftables": "table inet antrea",
        "link": "antrea-gw0",
        "address": "10.88.0.1/24",
        "rule": "lookup main",
        "route": "default via 10.88.0.254 dev eth0",
        "route-table-all": "table local",
        "logs/agent/antrea-agent.log": "antrea-agent of node node-1 is ready",
        "logs/ovs/ovs-vswitchd.log": "ovs-vswitchd (Open vSwitch)",
        "tasks": "support-bundle",
        "threads": "Thread",
        "metrics": "antrea_agent_",
    }.items():
        assert text in agent[name], name
    assert "logs/controller/antrea-controller.log" in deployed["bundles"]["controller.tar.gz"]


def outcomes(printed: str) -> dict[str, str]:
    """The words that `antctl check` has for each test."""
    return dict(re.findall(r"^\[test\] Test ([a-z0-9-]+) (passed|failed|was [a-z]+)", printed, re.MULTILINE))


def test_antctl_checks_the_cluster(deployed: dict[str, Any]) -> None:
    printed = deployed["antctl check cluster"]
    found = outcomes(printed)
    assert found.pop("check-if-openvswitch-is-loadable") in ("passed", "failed"), "that depends on the kernel"
    assert found == {
        "check-k8s-version": "passed",
        "check-control-plane-nodes-availability": "was uncertain",
        "check-cni-existence": "passed",
    }
    assert re.search(r"Test finished: \d tests succeeded, \d tests failed, 1 tests were uncertain\n", printed)


def test_antctl_checks_the_installation_with_real_packets(deployed: dict[str, Any]) -> None:
    printed = deployed["antctl check installation"]
    assert outcomes(printed) == {
        "pod-to-pod-intranode-connectivity": "passed",
        "pod-to-pod-internode-connectivity": "was skipped",
        "ingress-deny-all-connectivity": "passed",
        "ipsec": "was skipped",
    }
    assert "Test finished: 2 tests succeeded, 0 tests failed, 2 tests were skipped\n" in printed
    assert re.search(r"Deleting Namespace antrea-test-[a-z]{5}\n$", printed), "and it was gone"


def test_strangers_at_the_nodes_address_get_nothing_but_health(deployed: dict[str, Any]) -> None:
    assert deployed["strangers"] == {"/healthz": 200, "/agentinfo": 403, "/version": 403, "/metrics": 403}


def test_a_pod_is_attached_and_its_policy_is_in_open_vswitch(deployed: dict[str, Any]) -> None:
    assert deployed["pod address"].startswith("10.89.0.")
    assert deployed["policies"] == ["web"]


def test_webhooks_and_conversions_are_called(deployed: dict[str, Any]) -> None:
    assert deployed["refused"] == [
        "ExternalIPPool nowhere does not exist",
        "requested source Pod default/nobody not found",
    ]


def test_addresses_are_given_out(deployed: dict[str, Any]) -> None:
    assert deployed["addresses"] == ["10.88.1.1", "Assigned Allocated", "10.88.1.9", "2", "3"]


def test_a_pod_says_where_it_is_reachable_at_its_node(deployed: dict[str, Any]) -> None:
    (entry,) = deployed["reachable at the node"]
    address = {"nodeIP": "10.88.0.1", "nodePort": 61000, "protocol": "tcp", "ipFamily": "IPv4"}
    assert entry == {"podPort": 80, **address}


def test_a_server_joins_as_the_manual_says(deployed: dict[str, Any]) -> None:
    assert deployed["external node"]["reached"] == [True, False]
    assert "vm-ns/db" in deployed["external node"]["antctl"]


def test_flows_are_aggregated_and_listed_through_a_change_of_the_ca(deployed: dict[str, Any]) -> None:
    assert deployed["flow labels"] == '{"app":"web"}'
    assert deployed["flow table"].count("default/web") == 2


def test_packets_are_captured_downloaded_and_uploaded(deployed: dict[str, Any]) -> None:
    assert deployed["captured"] == [1, 1]


def test_a_support_bundle_comes_to_a_file_server(deployed: dict[str, Any]) -> None:
    assert deployed["collected"] == [1, "node-1_own.tar.gz"]


def test_deleting_the_daemon_set_deletes_only_the_saved_node_policies(deployed: dict[str, Any]) -> None:
    assert deployed["Node policies left"] == {"file": False, "kernel": True}


@pytest.mark.parametrize(
    "component", ["antrea-controller", "antrea-agent", "external-node", "flow-aggregator"]
)
def test_nothing_is_forbidden(deployed: dict[str, Any], component: str) -> None:
    assert deployed[f"{component} forbidden"] == []


@pytest.mark.parametrize(
    "component", ["antrea-controller", "antrea-agent", "external-node", "flow-aggregator"]
)
def test_every_rule_is_used(deployed: dict[str, Any], component: str) -> None:
    """Least privilege: a verb on a resource that nobody has asked for here is one too many."""
    used = set(deployed[f"{component} used"])
    idle = []
    for rule in deployed[f"{component} rules"]:
        for verb in rule["verbs"]:
            for path in rule.get("nonResourceURLs", ()):
                if f"{verb} {path}" not in used:
                    idle.append(f"{verb} {path}")
            for group in rule.get("apiGroups", ()):
                for resource in rule.get("resources", ()):
                    for name in rule.get("resourceNames", ("",)):
                        wanted = f"{verb} {group}/{resource} {name}".rstrip()
                        if not any(
                            one == wanted or (not name and one.startswith(f"{wanted} ")) for one in used
                        ):
                            idle.append(wanted)
    assert idle == []


def test_three_controllers_are_one_component(tmp_path: Path) -> None:
    deploy = os.path.relpath(ROOT / "deploy", tmp_path.resolve())
    component = f"{deploy}/components/high-availability"
    (tmp_path / "kustomization.yaml").write_text(f"resources: [{deploy}]\ncomponents: [{component}]\n")
    command = [str(binaries.require("kubectl")), "kustomize", str(tmp_path)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=stretched(60))
    assert done.returncode == 0, done.stderr
    documents = {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(done.stdout)}
    spec = documents["Deployment", "antrea-controller"]["spec"]
    assert (spec["replicas"], spec["strategy"]["type"]) == (3, "RollingUpdate")
    [container] = spec["template"]["spec"]["containers"]
    assert container["readinessProbe"]["httpGet"]["path"] == "/readyz", "the rest of the probe stays"
    budget = documents["PodDisruptionBudget", "antrea-controller"]["spec"]
    assert budget["selector"]["matchLabels"].items() <= spec["template"]["metadata"]["labels"].items()


@pytest.mark.parametrize("overlay", OVERLAYS)
def test_overlays_build(overlay: str) -> None:
    command = [str(binaries.require("kubectl")), "kustomize", str(ROOT / "deploy" / "overlays" / overlay)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=stretched(60))
    assert done.returncode == 0, done.stderr
    assert "kind: DaemonSet" in done.stdout
    assert ("ANTREA_REQUIRE_ENCRYPTION" in done.stdout) == overlay.startswith(("ipsec", "wireguard"))
    assert set(re.findall(r"^ +(?:- )?image: (.*)$", done.stdout, re.MULTILINE)) == {"antrea-py:latest"}

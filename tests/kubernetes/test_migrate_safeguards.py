"""antctl refuses overlapping ranges, and migrations that depend on the Pod network that they stop."""

from __future__ import annotations

import random
import socket
from dataclasses import replace

import pytest

from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.kube.client import AGENT, CORE, Kube
from antctl.main import run
from antctl.migrate import dependencies, detection, webhooks
from antctl.migrate.nodes import Nodes
from antctl.migrate.plan import Plan
from antctl.migrate.webhooks import Write
from antctl.status.migration import Record
from apis.antrea.migration import LABEL
from client.endpoint import tls_context
from client.resources import ENDPOINT_SLICES, MUTATING_WEBHOOKS, VALIDATING_WEBHOOKS
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.migration import FLANNEL, add_daemon_set, add_node, section
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]

NODE_RULE = {"apiGroups": [""], "apiVersions": ["*"], "operations": ["UPDATE"], "resources": ["nodes"]}
SERVICE = {"service": {"namespace": "default", "name": "hook"}}
CLOSED_PORT = {"url": "https://127.0.0.1:1"}


def set_addresses(kube: Kube, node: str, *ips: str) -> None:
    listed = [{"type": "InternalIP", "address": ip} for ip in ips]
    kube.patch(f"/api/v1/nodes/{node}/status", {"status": {"addresses": listed}})


def webhook(name: str, rule: dict, **fields) -> dict:
    """Return a webhook that only dry runs call, so that it cannot disturb the control plane."""
    return {
        "name": f"{name}.test.example",
        "rules": [rule],
        "clientConfig": SERVICE,
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
        "matchConditions": [{"name": "dry", "expression": "request.dryRun"}],
    } | fields


def configure(kube: Kube, *hooks: dict, kind=VALIDATING_WEBHOOKS) -> None:
    for each in (MUTATING_WEBHOOKS, VALIDATING_WEBHOOKS):
        kube.delete(each.path("test"))
    kube.create(kind.path(), {"metadata": {"name": "test"}, "webhooks": list(hooks)})


def add_pod(kube: Kube, name: str, node: str, **spec) -> None:
    if not kube.get("/api/v1/namespaces/default/serviceaccounts/hook"):
        kube.create("/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "hook"}})
    spec |= {"nodeName": node, "serviceAccountName": "hook", "containers": [{"name": "a", "image": "a"}]}
    kube.create("/api/v1/namespaces/default/pods", {"metadata": {"name": name}, "spec": spec})


def add_replica(kube: Kube, name: str, node: str, **spec) -> None:
    add_pod(kube, name, node, **spec)
    endpoint = {"addresses": ["10.0.0.9"], "targetRef": {"name": name}}
    metadata = {"name": name, "labels": {"kubernetes.io/service-name": "hook"}}
    body = {"metadata": metadata, "addressType": "IPv4", "endpoints": [endpoint]}
    kube.create(ENDPOINT_SLICES.path(namespace="default"), body)


def obstacles(plan, *flags: str) -> str:
    return section(plan(*flags, fails=True), "Must be resolved first")


@pytest.fixture
def two_nodes(kube: Kube) -> None:
    add_node(kube, "a", FLANNEL, "192.168.0.0/24")
    add_node(kube, "b", FLANNEL, "192.168.1.0/24")


@pytest.mark.parametrize("plugin", ["calico-node", "kube-flannel-ds"])
def test_migration_refuses_a_range_that_contains_a_nodes_address(kube: Kube, plan, two_nodes, plugin) -> None:
    add_daemon_set(kube, plugin)
    set_addresses(kube, "a", "192.168.1.10")
    assert "the Pod CIDR 192.168.1.0/24 of b contains the address 192.168.1.10 of a" in obstacles(plan)
    set_addresses(kube, "a", "10.96.3.4")
    assert "the Service range 10.96.0.0/16 contains the address 10.96.3.4 of a" in obstacles(plan)
    set_addresses(kube, "a", "172.16.0.10", "192.168.0.1")  # the second is the Pods' gateway
    assert "contains the address" not in plan()
    node_ipam = ("--set=nodeIPAM.enableNodeIPAM=true", "--set=nodeIPAM.clusterCIDRs=[172.16.0.0/16]")
    assert "the Pod range 172.16.0.0/16 contains" in obstacles(plan, *node_ipam)
    data = {"ClusterConfiguration": "networking: {podSubnet: '172.16.0.0/12,fd00::/56'}"}
    kube.create(f"{CORE}/configmaps", {"metadata": {"name": "kubeadm-config"}, "data": data})
    assert "the Pod range 172.16.0.0/12 contains" in obstacles(plan)


def test_overlap_does_not_prevent_a_rollback(kube: Kube, plan, two_nodes) -> None:
    set_addresses(kube, "a", "192.168.1.10")
    add_daemon_set(kube, "antrea-agent")
    kube.patch("/api/v1/nodes/a", {"metadata": {"labels": {LABEL: "stopped"}}})
    Record(method="cut-over", plugin="Calico", installed=True).create(kube)
    assert "contains the address" not in plan("--rollback")


def test_installation_refuses_an_overlap_and_an_upgrade_warns(
    cluster: Cluster, kube: Kube, capsys: pytest.CaptureFixture[str]
) -> None:
    def install(*flags: str) -> tuple[int, str]:
        status = run(["antctl", "-k", str(cluster.kubeconfig), "install", "--image=a:1", "--no-wait", *flags])
        return status, capsys.readouterr().err

    add_node(kube, "a", cidr="192.168.1.0/24")
    set_addresses(kube, "a", "192.168.1.10")
    overlap = "the Pod CIDR 192.168.1.0/24 of a contains the address 192.168.1.10 of a"
    status, errors = install()
    assert (status, f"{overlap}. Nothing was changed" in errors, kube.get(AGENT)) == (1, True, {})
    status, errors = install("--dry-run", "--set=trafficEncapMode=networkPolicyOnly")
    assert (status, overlap in errors) == (0, False)
    assert install("--skip-node-checks")[0] == 0
    status, errors = install("--dry-run")
    assert (status, f"Warning: {overlap}" in errors) == (0, True)


def test_devices_can_be_named_only_for_a_cut_over(kube: Kube, plan, two_nodes) -> None:
    assert "in the Pod CIDRs: overlay0, tun.1." in section(
        plan("--device=overlay0", "--device=tun.1"), "Notes"
    )
    assert "'a,b' is not a device name" in plan("--device=a,b", fails=True)
    assert "--rollback takes no" in plan("--rollback", "--device=a", fails=True)
    add_daemon_set(kube, "kube-flannel-ds")
    assert "knows the devices of Flannel" in plan("--device=a", fails=True)


def test_cut_over_and_its_rollback_refuse_a_webhook_in_the_pod_network(kube: Kube, plan, two_nodes) -> None:
    add_daemon_set(kube, "calico-node")
    add_replica(kube, "first", "a")
    configure(kube, webhook("nodes", NODE_RULE, failurePolicy="Ignore"))
    assert "webhook" not in plan()
    configure(kube, webhook("nodes", NODE_RULE), kind=MUTATING_WEBHOOKS)
    refusal = obstacles(plan)
    assert "nodes.test.example has failurePolicy Fail" in refusal
    assert "block writes to nodes, so" in refusal
    assert refusal.endswith("kubectl edit mutatingwebhookconfiguration/test")
    record = detection.detect(kube, ())
    add_daemon_set(kube, "antrea-agent")
    record.create(kube)
    Nodes(kube).patch("ab", {"metadata": {"labels": {LABEL: "moved"}}})
    assert obstacles(plan, "--rollback") == refusal


def test_webhook_for_pods_matters_only_where_the_plugins_run(
    cluster: Cluster, kube: Kube, plan, two_nodes
) -> None:
    rule = NODE_RULE | {"operations": ["CREATE"], "resources": ["pods"]}
    outside = {"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": ["kube-system"]}
    configure(kube, webhook("pods", rule, namespaceSelector={"matchExpressions": [outside]}))
    add_daemon_set(kube, "calico-node")
    assert "webhook" not in plan()
    cluster.kubectl("create", "namespace", "tigera-operator")
    cluster.kubectl("-n", "tigera-operator", "create", "deployment", "tigera-operator", "--image=a")
    assert "block writes to pods, so" in obstacles(plan)


def test_webhook_outside_the_pod_network_needs_a_confirmation(kube: Kube, plan, two_nodes) -> None:
    add_daemon_set(kube, "calico-node")
    add_replica(kube, "first", "a", hostNetwork=True)
    configure(kube, webhook("host", NODE_RULE), webhook("url", NODE_RULE, clientConfig=CLOSED_PORT))
    losses = section(plan(), "Needs your confirmation")
    assert "webhook host.test.example" in losses
    assert "webhook url.test.example" in losses


def test_webhook_that_appears_after_the_plan_stops_the_next_node(kube: Kube, plan, two_nodes) -> None:
    add_daemon_set(kube, "kube-flannel-ds")
    check = dependencies.WebhookCheck(kube, Nodes(kube), ())
    check.require(["b"])
    configure(kube, webhook("nodes", NODE_RULE, objectSelector={"matchLabels": {LABEL: "stopped"}}))
    with pytest.raises(CommandError, match="Set the policy to Ignore"):
        check.require(["b"])
    assert "nodes.test.example has failurePolicy Fail" in obstacles(plan, "--nodes=a")


@pytest.mark.parametrize(("group", "resource"), [("", "pods/status"), ("discovery.k8s.io", "endpointslices")])
def test_webhook_that_would_block_its_own_restart_is_refused(
    kube: Kube, plan, two_nodes, group, resource
) -> None:
    rule = NODE_RULE | {"apiGroups": [group], "resources": [resource]}
    configure(
        kube,
        webhook("own", rule, namespaceSelector={"matchLabels": {"kubernetes.io/metadata.name": "default"}}),
    )
    assert f"block writes to {resource}, so" in obstacles(plan)


def test_webhooks_match_the_same_writes_as_in_kube_apiserver(kube: Kube) -> None:
    labels = {"team": "a"}
    add_node(kube, "a")
    add_pod(kube, "a", "a")
    add_daemon_set(kube, "a")
    pod, node = "/api/v1/namespaces/default/pods/a", "/api/v1/nodes/a"
    for path in (pod, node):
        kube.patch(path, {"metadata": {"labels": labels}})
    writes = {
        ("PATCH", node): Write("", "nodes", ("UPDATE",), labels=[labels]),
        ("PATCH", f"{node}/status"): Write("", "nodes/status", ("UPDATE",), labels=[labels]),
        ("DELETE", pod): Write("", "pods", ("DELETE",), "default", [labels]),
        ("PATCH", f"{pod}/status"): Write("", "pods/status", ("UPDATE",), "default", [labels]),
        ("PATCH", AGENT.replace("antrea-agent", "a")): Write(
            "apps", "daemonsets", ("UPDATE",), "kube-system"
        ),
    }

    def error(method: str, path: str) -> str:
        options = {"body": {}, "content_type": "application/merge-patch+json"} if method == "PATCH" else {}
        response = kube.session.request(path, {"dryRun": "All"}, method=method, **options)
        return response.body.decode() if response.status >= 400 else ""

    rng, outcomes = random.Random(1), []
    for number in range(40):
        rule = {
            "apiGroups": [rng.choice(["", "", "*", "apps"])],
            "apiVersions": ["*"],
            "operations": [rng.choice(["UPDATE", "DELETE", "*", "*"])],
            "resources": [rng.choice(["*", "*/*", "*/status", "nodes", "pods", "pods/*", "nodes/status"])],
            "scope": rng.choice(["*", "*", "Cluster", "Namespaced"]),
        }
        selectors = {
            "namespaceSelector": rng.choice(
                [{}, {"matchLabels": {"kubernetes.io/metadata.name": "default"}}]
            ),
            "objectSelector": {"matchLabels": rng.choice([{}, {}, labels, {"team": "b"}])},
        }
        marker = webhook(f"marker-{number}", NODE_RULE | {"resources": ["serviceaccounts"]})
        marker |= {"clientConfig": CLOSED_PORT}
        configure(kube, marker, webhook("random", rule, clientConfig=CLOSED_PORT, **selectors))
        wait_until(
            lambda: marker["name"] in error("PATCH", "/api/v1/namespaces/default/serviceaccounts/hook"),  # noqa: B023
            "kube-apiserver uses the configuration",
        )
        for request, write in writes.items():
            outcomes.append(is_blocked := "random.test.example" in error(*request))
            assert bool(webhooks.find(kube, [write])) == is_blocked, (rule, selectors, write)
    assert 10 < sum(outcomes) < len(outcomes) - 10


def describe_access(kube: Kube, *stopped_pods: dict) -> Plan:
    dependencies.describe_api_access(kube, made := Plan("", checks_packets=False), stopped_pods)
    return made


def test_cut_over_refuses_to_stop_antctls_own_path_to_the_api(
    kube: Kube, monkeypatch: pytest.MonkeyPatch
) -> None:
    own = {"metadata": {"namespace": "default", "name": socket.gethostname()}, "spec": {}}
    assert describe_access(kube, own) == Plan("", checks_packets=False)
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    assert "antctl runs in the Pod default/" in describe_access(kube, own).obstacles[0]
    endpoint = kube.session.endpoint()
    rancher = Session(kube.session.mode, _endpoint=replace(endpoint, url=f"{endpoint.url}/k8s/clusters/c-1"))
    assert "Rancher's agent Pod" in describe_access(Kube(rancher)).obstacles[0]


def test_connection_that_the_clusters_ca_does_not_verify_needs_a_confirmation(kube: Kube) -> None:
    wait_until(lambda: kube.get(f"{CORE}/configmaps/kube-root-ca.crt"), "the CA is published")
    unverified = Session(kube.session.mode, kube.session.kubeconfig)
    unverified.endpoint().tls = tls_context(insecure=True)
    kube.session.present_certificate(unverified.endpoint().tls)
    assert describe_access(kube).losses == []
    assert "may be a proxy" in describe_access(Kube(unverified)).losses[0]

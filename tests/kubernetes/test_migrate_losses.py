"""The plan keeps what the previous plugin provides, or names its loss. No kubelet runs."""

from __future__ import annotations

import pytest

from antctl.kube.client import CONFIG, CORE, Kube, condition
from antctl.main import run
from antctl.migrate import detection
from antctl.status.migration import Phase, Record
from apis import networkplugins
from apis.networkplugins import FLANNEL_BACKEND
from client.resources import CUSTOM_RESOURCE_DEFINITIONS, NETWORK_POLICIES
from lab.ports import reserve
from runtime.version import VERSION
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.migration import FLANNEL, add_daemon_set, add_node, section, simulate_kubelets
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]

DAEMON_SETS = "/apis/apps/v1/namespaces/kube-system/daemonsets"
WIREGUARD = "--set=trafficEncryptionMode=wireGuard"
DENY_ALL = {"metadata": {"name": "deny"}, "spec": {"podSelector": {}, "policyTypes": ["Ingress"]}}


@pytest.fixture(autouse=True)
def node(kube: Kube) -> None:
    add_node(kube, "a", cidr="10.0.0.0/24")


@pytest.fixture
def losses(plan):
    return lambda *flags: section(plan(*flags), "Needs your confirmation")


@pytest.fixture
def migrate(cluster: Cluster, monkeypatch, capsys):
    simulate_kubelets(monkeypatch)

    def call(*flags: str) -> None:
        words = ["migrate", "--yes", "--skip-connectivity-check", f"--image=a:{VERSION}", *flags]
        assert run(["antctl", "-k", str(cluster.kubeconfig), *words]) == 0, capsys.readouterr()

    return call


def annotate(kube: Kube, annotations: dict) -> None:
    kube.patch("/api/v1/nodes/a", {"metadata": {"annotations": annotations}})


def add_resource(kube: Kube, crd: str, kind: str, spec: dict, version: str = "v1") -> None:
    plural, _, group = crd.partition(".")
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": version, "served": True, "storage": True, "schema": schema}]
    names = {"kind": kind, "plural": plural}
    metadata = {"name": crd, "annotations": {"api-approved.kubernetes.io": "unapproved, for a test"}}
    definition = {"group": group, "scope": "Cluster", "names": names, "versions": versions}
    if not kube.get(path := CUSTOM_RESOURCE_DEFINITIONS.path(crd)):
        kube.create(CUSTOM_RESOURCE_DEFINITIONS.path(), {"metadata": metadata, "spec": definition})
    wait_until(lambda: condition(kube.get(path), "Established").get("status") == "True")
    wait_until(lambda: kube.get(f"/apis/{group}/{version}/{plural}"))
    obj = {"apiVersion": f"{group}/{version}", "kind": kind, "metadata": {"name": "one"}, "spec": spec}
    kube.create(f"/apis/{group}/{version}/{plural}", obj)


def add_pod(kube: Kube, name: str, labels: dict = {}, **spec) -> None:  # noqa: B006
    if not kube.get(f"{CORE}/serviceaccounts/pods"):
        kube.create(f"{CORE}/serviceaccounts", {"metadata": {"name": "pods"}})
    spec = {"nodeName": "a", "serviceAccountName": "pods", "containers": [{"name": "a", "image": "a"}]} | spec
    kube.create(f"{CORE}/pods", {"metadata": {"name": name, "labels": labels}, "spec": spec})


@pytest.mark.parametrize(
    ("daemon_set", "annotations", "variable", "settings"),
    [
        ("kube-flannel-ds", {FLANNEL_BACKEND: "wireguard"}, {}, {}),
        ("rke2-canal", {FLANNEL_BACKEND: "wireguard"}, {}, {}),
        ("calico-node", {"projectcalico.org/WireguardPublicKey": "key"}, {}, {}),
        ("weave-net", {}, {"name": "WEAVE_PASSWORD", "value": "hunter2"}, {}),
        ("cilium", {}, {}, {"enable-ipsec": "true"}),
    ],
)
def test_encryption_is_kept_or_its_end_is_confirmed(
    kube: Kube, plan, losses, daemon_set, annotations, variable, settings
) -> None:
    add_daemon_set(kube, daemon_set)
    assert "encrypt" not in plan()
    kube.delete(f"{DAEMON_SETS}/{daemon_set}")
    add_daemon_set(kube, daemon_set, {"name": "a", "image": "a", "env": [variable] if variable else []})
    annotate(kube, annotations)
    kube.create(f"{CORE}/configmaps", {"metadata": {"name": "cilium-config"}, "data": settings})
    assert "encrypts traffic between Nodes" in losses()
    assert "hunter2" not in plan()
    assert "encrypt" not in losses(WIREGUARD)
    assert "stays encrypted" in section(plan(WIREGUARD), "Notes")


def test_calicos_features_are_named_only_if_they_are_in_use(kube: Kube, losses) -> None:
    add_daemon_set(kube, "calico-node")
    add_resource(
        kube, "felixconfigurations.crd.projectcalico.org", "FelixConfiguration", {"bpfEnabled": False}
    )
    assert losses() == "- All Pod traffic pauses, on all Nodes at once, until the Pods have restarted."
    felix = "/apis/crd.projectcalico.org/v1/felixconfigurations/one"
    kube.patch(felix, {"spec": {"bpfEnabled": True, "wireguardEnabledV6": True}})
    add_resource(kube, "bgppeers.crd.projectcalico.org", "BGPPeer", {})
    add_resource(kube, "hostendpoints.crd.projectcalico.org", "HostEndpoint", {})
    add_resource(kube, "adminnetworkpolicies.policy.networking.k8s.io", "AdminNetworkPolicy", {}, "v1alpha1")
    named = losses()
    for loss in (
        "Nodes (FelixConfiguration one)",
        "end (BGPPeer one)",
        "(HostEndpoint one)",
        "eBPF mode off",
    ):
        assert loss in named
    assert "will not be enforced: one" in named
    assert "will not be enforced" not in losses("--set=featureGates.AdminNetworkPolicy=true")


@pytest.mark.parametrize("plugin", [*networkplugins.KNOWN.values()], ids=networkplugins.KNOWN)
def test_every_record_gives_a_plan_that_admits_what_it_does_not_know(kube: Kube, plan, plugin) -> None:
    for name in plugin.daemon_sets[:1]:
        add_daemon_set(kube, name, {"name": plugin.container or "a", "image": "a"})
    output = plan()
    assert f"Found {plugin.name if plugin.daemon_sets else detection.UNKNOWN}." in output
    is_complete = plugin.name.startswith(("Flannel", "Calico", "Canal", "Cilium", "Weave"))
    assert ("cannot tell whether" not in section(output, "Needs your confirmation")) == is_complete


@pytest.mark.parametrize(
    ("image", "heading", "text"),
    [
        ("registry.example:5000/cilium:v1.18.9@sha256:" + "0" * 64, "", ""),
        ("cilium:v1.100.0-rc.1", "Needs your confirmation", "but this is 1.100."),
        ("registry.example:5.0/cilium", "Notes", "cannot tell the version"),
    ],
)
def test_version_that_antctl_does_not_know_is_named(kube: Kube, plan, image, heading, text) -> None:
    add_daemon_set(kube, "cilium", {"name": "a", "image": image})
    assert text in section(plan(), heading) if heading else "antctl knows" not in plan()


@pytest.mark.parametrize("daemon_set", ["kube-flannel-ds", "calico-node"])
def test_whatever_would_reinstall_the_plugin_is_named(kube: Kube, plan, losses, daemon_set) -> None:
    annotate(kube, FLANNEL)
    owner = {"apiVersion": "example.com/v1", "kind": "Network", "name": "cluster", "uid": "1"}
    helm = {"meta.helm.sh/release-name": "one", "meta.helm.sh/release-namespace": "kube-system"}
    instance = {"app.kubernetes.io/instance": "network"}
    add_resource(kube, "applications.argoproj.io", "Application", {})

    def managed(**metadata) -> str:
        kube.delete(f"{DAEMON_SETS}/{daemon_set}")
        add_daemon_set(kube, daemon_set, **metadata)
        return losses()

    assert "would undo" not in managed()
    assert "Argo CD manages" in managed(annotations={"argocd.argoproj.io/tracking-id": "a"})
    assert "Argo CD manages" in managed(labels=instance)
    assert "Flux manages" in managed(labels={"helm.toolkit.fluxcd.io/name": "a"})
    assert "add-on manager" in managed(labels={"addonmanager.kubernetes.io/mode": "Reconcile"})
    assert "operator of the Network cluster" in managed(ownerReferences=[owner])
    assert "would undo" not in managed(labels=instance, annotations=helm)
    assert "An upgrade of the Helm release one" in section(plan(), "Notes")
    add_resource(kube, "helmcharts.helm.cattle.io", "HelmChart", {})
    assert "The HelmChart one of RKE2 or k3s" in losses()
    kube.patch("/api/v1/nodes/a/status", {"status": {"nodeInfo": {"osImage": "Talos (v1.12.0)"}}})
    assert "Talos can reinstall" in losses()


@pytest.mark.parametrize(
    ("kube_proxy", "is_replaced"),
    [
        ("none", True),
        ("idle", True),
        ("running", False),
        ("static", False),
        ("k3s", False),
        ("k3s off", True),
    ],
)
def test_something_handles_services_after_a_cut_over(
    kube: Kube, plan, migrate, kube_proxy, is_replaced
) -> None:
    add_daemon_set(kube, "calico-node")
    if kube_proxy in ("idle", "running"):
        add_daemon_set(kube, "kube-proxy")
        status = {"observedGeneration": 1, "desiredNumberScheduled": int(kube_proxy == "running")}
        kube.patch(f"{DAEMON_SETS}/kube-proxy/status", {"status": status})
    elif kube_proxy == "static":
        add_pod(kube, "kube-proxy-a", {"component": "kube-proxy"}, hostNetwork=True)
    elif kube_proxy.startswith("k3s"):
        annotate(
            kube, {"k3s.io/node-args": '["server","--disable-kube-proxy"]' if is_replaced else '["server"]'}
        )
    assert ("takes them over" in section(plan(), "Notes")) == is_replaced
    assert (
        "would lose them" in section(plan("--set=antreaProxy.proxyAll=false"), "Needs your confirmation")
    ) == is_replaced
    migrate("--set=kubeAPIServerOverride=https://192.0.2.1:6443")
    assert ("proxyAll: true" in kube.get(CONFIG)["data"]["antrea-agent.conf"]) == is_replaced


def test_policies_that_flannel_enforces_are_not_staged(kube: Kube, plan) -> None:
    annotate(kube, FLANNEL)
    add_daemon_set(
        kube, "kube-flannel-ds", *({"name": each, "image": "a"} for each in ("a", "kube-network-policies"))
    )
    kube.create(NETWORK_POLICIES.path(namespace="kube-system"), DENY_ALL)
    add_pod(kube, "web")
    assert "Move a, one at a time" in plan()
    assert "will close" not in plan()
    assert "only for a plugin that ignores" in plan("--network-policies=stage", fails=True)


def test_cut_over_can_stage_the_policies_that_flannel_has_ignored(kube: Kube, plan, migrate) -> None:
    annotate(kube, {FLANNEL_BACKEND: "host-gw"})
    add_daemon_set(kube, "kube-flannel-ds")
    kube.create(NETWORK_POLICIES.path(namespace="kube-system"), DENY_ALL)
    add_pod(kube, "web")
    assert "will close" in plan()
    migrate("--network-policies=stage")
    staged = kube.get(NETWORK_POLICIES.path("deny", "kube-system"))
    assert staged["metadata"]["annotations"]["policy.antrea.io/enforcement"].lower() == "audit"


def test_plan_tells_a_meshs_installer_from_other_writers_of_cni_files(kube: Kube, plan) -> None:
    for name in ("calico-node", "istio-cni-node", "other"):
        add_daemon_set(kube, name)
    notes = section(plan(), "Notes")
    assert "restarts its installer (kube-system/istio-cni-node)" in notes
    assert "keep running: kube-system/other." in notes


def test_rollback_names_a_meshs_installer(kube: Kube, plan) -> None:
    for name in ("antrea-agent", "istio-cni-node"):
        add_daemon_set(kube, name)
    Record(method="flannel", plugin="Flannel", installed=True, phase=Phase.COMPLETE).create(kube)
    assert "restarts its installer (kube-system/istio-cni-node)" in section(plan("--rollback"), "Notes")


def test_rollback_names_the_end_of_encryption(kube: Kube, losses) -> None:
    add_daemon_set(kube, "antrea-agent")
    Record(method="flannel", plugin="Flannel", installed=True, phase=Phase.COMPLETE).create(kube)
    assert losses("--rollback") == ""
    data = {"antrea-agent.conf": "trafficEncryptionMode: wireGuard"}
    kube.create(f"{CORE}/configmaps", {"metadata": {"name": "antrea-config"}, "data": data})
    assert "no sign that Flannel will" in losses("--rollback")


def test_dead_conversion_webhook_is_named_and_does_not_stop_a_rollback(kube: Kube, losses) -> None:
    add_daemon_set(kube, "calico-node")
    add_resource(kube, crd := "felixconfigurations.crd.projectcalico.org", "FelixConfiguration", {})
    [old] = kube.get(path := CUSTOM_RESOURCE_DEFINITIONS.path(crd))["spec"]["versions"]
    webhook = {"conversionReviewVersions": ["v1"], "clientConfig": {"url": f"https://127.0.0.1:{reserve()}"}}
    versions = [old | {"storage": False}, old | {"name": "v2"}]
    kube.patch(
        path, {"spec": {"versions": versions, "conversion": {"strategy": "Webhook", "webhook": webhook}}}
    )
    wait_until(lambda: "cannot check whether Calico encrypts traffic: " in losses())
    add_daemon_set(kube, "antrea-agent")
    Record(method="cut-over", plugin="Calico", installed=True, phase=Phase.COMPLETE).create(kube)
    data = {"antrea-agent.conf": "trafficEncryptionMode: wireGuard"}
    kube.create(f"{CORE}/configmaps", {"metadata": {"name": "antrea-config"}, "data": data})
    assert "cannot check whether Calico will encrypt traffic: " in losses("--rollback")


def test_objects_whose_stored_version_is_not_served_are_not_overlooked(kube: Kube, losses) -> None:
    add_daemon_set(kube, "calico-node")
    add_resource(kube, crd := "bgppeers.crd.projectcalico.org", "BGPPeer", {})
    [old] = kube.get(path := CUSTOM_RESOURCE_DEFINITIONS.path(crd))["spec"]["versions"]
    hidden = old | {"served": False}
    kube.patch(path, {"spec": {"versions": [hidden]}})
    assert "cannot check Calico's BGP sessions" in losses()
    kube.patch(path, {"spec": {"versions": [hidden, old | {"name": "v2", "storage": False}]}})
    wait_until(lambda: "(BGPPeer one)" in losses())


def test_pool_without_a_range_stops_the_plan(kube: Kube, plan) -> None:
    add_daemon_set(kube, "calico-node")
    add_resource(kube, "ippools.crd.projectcalico.org", "IPPool", {})
    for cidr in (None, "10.0.0.0/33", 7):
        kube.patch(pool := "/apis/crd.projectcalico.org/v1/ippools/one", {"spec": {"cidr": cidr}})
        assert "IPPool one has no valid spec.cidr" in section(plan(fails=True), "Must be resolved first")
    kube.patch(pool, {"spec": {"cidr": "10.0.0.1/16"}})
    assert "IPPool" not in plan()


def test_field_manager_needs_no_name(kube: Kube, losses) -> None:
    add_daemon_set(kube, "calico-node")
    entries = kube.get(path := f"{DAEMON_SETS}/calico-node")["metadata"]["managedFields"]
    kube.patch(path, {"metadata": {"managedFields": [entries[0] | {"manager": ""}]}})
    assert "manages" not in losses()


def test_plan_names_skipped_hooks_long_grace_periods_and_full_nodes(kube: Kube, plan) -> None:
    add_daemon_set(kube, "calico-node")
    lifecycle = {"preStop": {"exec": {"command": ["true"]}}}
    add_pod(kube, "hooked", containers=[{"name": "a", "image": "a", "lifecycle": lifecycle}])
    add_pod(kube, "slow", terminationGracePeriodSeconds=900)
    disruptions = section(plan(), "What cannot move live")
    assert "skips preStop hooks, which these Pods have: kube-system/hooked." in disruptions
    assert "up to 900 s" in disruptions
    assert disruptions.endswith("kube-system/slow.")
    kube.patch("/api/v1/nodes/a/status", {"status": {"allocatable": {"pods": "5"}}})
    assert "need room for 4 more Pod(s): a." in plan(fails=True)


def test_dry_run_warns_about_an_unusable_server_address(kube: Kube, plan) -> None:
    add_daemon_set(kube, "calico-node")
    assert "Warning: kubeAPIServerOverride" in plan("--set=kubeAPIServerOverride=https//api:6443")


def test_resumed_migration_rejects_a_directory_that_the_runtimes_do_not_read(
    cluster: Cluster, kube: Kube, migrate, capsys
) -> None:
    annotate(kube, FLANNEL)
    add_node(kube, "b", FLANNEL, "10.0.1.0/24")
    add_daemon_set(kube, "kube-flannel-ds")
    migrate("--nodes=a")
    before = kube.get(f"{DAEMON_SETS}/antrea-agent")["spec"]
    words = ["migrate", "--yes", "--skip-connectivity-check", "--cni-conf-dir=/etc/cni/net"]
    assert run(["antctl", "-k", str(cluster.kubeconfig), *words]) == 1
    assert "the container runtime of a, b reads '/etc/cni/net.d'" in capsys.readouterr().err
    assert kube.get(f"{DAEMON_SETS}/antrea-agent")["spec"] == before

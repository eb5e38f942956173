"""antctl install, status and uninstall on a real kube-apiserver. tests/cluster runs the Pods."""

from __future__ import annotations

import io
import json
import os
import subprocess
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml

from antctl.install import handover, plan, platforms, preflight, versions
from antctl.install.hosts import Hosts
from antctl.install.settings import Settings
from antctl.kube import check_namespace
from antctl.kube.client import (
    AGENT,
    AGGREGATOR,
    AGGREGATOR_CONFIG,
    CONFIG,
    CONTROLLER,
    CORE,
    OVS,
    WORKLOADS,
    Kube,
    containers,
    path_of,
)
from antctl.kube.pods import RUN_LABEL
from antctl.main import run
from apis.antrea.connectivity import ANNOTATION as CONNECTIVITY
from apis.antrea.connectivity import Report
from apis.antrea.tiers import BUILT_IN
from client.resources import AGENT_INFOS
from runtime.version import VERSION
from tests.deploy import helm
from tests.deploy.test_helm import essence, rendered
from tests.docs.pages import ROOT, code
from tests.kubernetes import binaries
from tests.kubernetes.cluster import Cluster
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]

Antctl = Callable[..., str]
INSTALL = "install --no-wait --skip-node-checks"
KINDS = "crds,ds,deploy,svc,sa,cm,clusterroles,roles,apiservices,validatingwebhookconfigurations"


@pytest.fixture
def antctl(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> Antctl:
    """Run a command, and return its stdout. With ``fails``, append its stderr."""

    def call(line: str, fails: bool = False) -> str:
        status = run(["antctl", "-k", str(cluster.kubeconfig), *line.removeprefix("antctl ").split()])
        out, err = capsys.readouterr()
        assert status == int(fails), out + err
        return out + err if fails else out

    return call


def patch(cluster: Cluster, name: str, change: Any, namespace: str = "kube-system") -> None:
    cluster.kubectl("-n", namespace, "patch", name, "-p", json.dumps(change))


def remaining(cluster: Cluster) -> list[str]:
    items = json.loads(cluster.kubectl("get", "-A", KINDS, "-l", "app=antrea", "-o", "json").stdout)["items"]
    return [each["metadata"]["name"] for each in items if "deletionTimestamp" not in each["metadata"]]


def test_upgrades_keep_settings_and_uninstall_keeps_policies(
    cluster: Cluster, antctl: Antctl, kube: Kube, monkeypatch: pytest.MonkeyPatch
) -> None:
    def generations() -> list[int]:
        return [kube.get(path)["metadata"]["generation"] for path in (AGENT, CONTROLLER)]

    policies = "/apis/crd.antrea.io/v1beta1/clusternetworkpolicies"
    policy = {"metadata": {"name": "mine"}, "spec": {"priority": 1, "appliedTo": [{"podSelector": {}}]}}
    kube.create(policies, {"apiVersion": "crd.antrea.io/v1beta1", "kind": "ClusterNetworkPolicy", **policy})
    manifest = antctl("install --image one:1 --dry-run --set ovsDatapathType=netdev")
    assert "not installed" in antctl("status", fails=True)
    cluster.kubectl("apply", "-f", "-", input=manifest, timeout=300)

    edited = "# Reviewed by the network team.\novsDatapathType: netdev\ntunnelType: vxlan\n"
    patch(cluster, "cm/antrea-config", {"data": {"antrea-agent.conf": edited}})
    agent = {"name": "antrea-agent", "resources": {"requests": {"cpu": "1"}}}
    patch(cluster, "ds/antrea-agent", {"spec": {"template": {"spec": {"containers": [agent]}}}})
    patch(cluster, "deploy/antrea-controller", {"spec": {"replicas": 2}})
    patch(cluster, "apiservice/v1beta1.system.antrea.io", {"spec": {"caBundle": "Y2E="}})
    validators = (
        "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/crdvalidator.antrea.io"
    )
    webhooks = kube.get(validators)["webhooks"]
    kube.replace(
        kube.get(validators) | {"webhooks": [*webhooks, webhooks[0] | {"name": "obsolete.antrea.io"}]}
    )
    upgrade = code("operations/upgrade.md", "Upgrade with antctl")[0]
    antctl(f"{upgrade} --no-wait")
    assert kube.get(validators)["webhooks"] == webhooks
    images = {each["image"] for path in (AGENT, OVS, CONTROLLER) for each in containers(kube.get(path))}
    assert images == {upgrade.split()[-1]}
    assert kube.get(CONFIG)["data"]["antrea-agent.conf"] == edited
    assert kube.get(CONTROLLER)["spec"]["replicas"] == 2
    assert kube.get(CONTROLLER)["spec"]["strategy"]["type"] == "RollingUpdate"
    service = kube.get("/apis/apiregistration.k8s.io/v1/apiservices/v1beta1.system.antrea.io")
    assert service["spec"]["caBundle"] == "Y2E="

    before = generations()
    antctl(
        f"{code('get-started/install.md', 'Configuration')[0]} --no-wait --flows --set ovsDatapathType=null"
    )
    assert generations() == [before[0] + 1, before[1]], "only the agents' file has changed"
    assert yaml.safe_load(kube.get(CONFIG)["data"]["antrea-agent.conf"]) == {
        "tunnelType": "vxlan",
        "auditLogging": {"maxSize": 100},
        "featureGates": {"FlowExporter": True, "NodeNetworkPolicy": True},
        "flowExporter": {"enable": True, "flowCollectorAddr": "flow-aggregator/flow-aggregator:14739:grpc"},
    }
    main, ovs, init = containers(kube.get(AGENT))
    assert (main["resources"]["requests"]["cpu"], ovs["name"], init.get("args")) == ("1", "antrea-ovs", None)
    assert not kube.get(OVS)

    before, data = generations(), {"flow-aggregator.conf": "mode: Proxy\n"}
    patch(cluster, "cm/flow-aggregator-configmap", {"data": data}, "flow-aggregator")
    report = antctl("install --wait 0", fails=True)
    assert generations() == before
    assert kube.get(AGGREGATOR_CONFIG)["data"] == data
    assert "installed, but not healthy" in report
    assert "Flow aggregator  Problem  0/1 ready" in report
    assert "Next: kubectl -n kube-system describe deployment antrea-controller" in report
    assert "0/5 available" in report

    for answer in ("", "n\n"):
        monkeypatch.setattr("sys.stdin", io.StringIO(answer))
        assert "nothing was removed" in antctl("uninstall", fails=True)
    assert kube.get(AGGREGATOR)
    kube.create(f"{CORE}/secrets", {"metadata": {"name": "antrea-ipsec"}})
    down = {"conditions": [{"type": "Ready", "status": "Unknown"}]}
    kube.create("/api/v1/nodes", {"metadata": {"name": "down"}, "status": down})
    assert "antrea-agent on down: the Node is unreachable" in antctl("status", fails=True)
    pods = "/api/v1/namespaces/flow-aggregator/pods"
    spec = {
        "nodeName": "down",
        "serviceAccountName": "flow-aggregator",
        "containers": [agent | {"image": "a"}],
    }
    kube.create(
        pods, {"metadata": {"name": "stuck", "labels": {"component": "flow-aggregator"}}, "spec": spec}
    )
    assert "cleanup failed on down: the Node is unreachable" in antctl("uninstall -y --wait 0", fails=True)
    assert not kube.items(pods)
    kube.delete("/api/v1/nodes/down")
    antctl("uninstall -y --image one:1")
    assert remaining(cluster) == ["clusternetworkpolicies.crd.antrea.io"]
    assert kube.get(f"{policies}/mine")
    assert kube.get(f"{CORE}/secrets/antrea-ipsec")


@pytest.mark.parametrize(
    ("kind", "kept"),
    [(None, []), ("Tier", ["tiers"]), ("ClusterNetworkPolicy", ["clusternetworkpolicies", "tiers"])],
)
def test_built_in_tiers_stay_only_with_a_users_objects(
    cluster: Cluster, antctl: Antctl, kind: str | None, kept: list[str]
) -> None:
    objects = [("Tier", name, {"priority": 1}) for name in BUILT_IN]
    objects += [(kind, "zone", {"priority": 1})] if kind else []
    documents = [
        {"apiVersion": "crd.antrea.io/v1beta1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        for kind, name, spec in objects
    ]
    cluster.kubectl("create", "-f", "-", input=yaml.safe_dump_all(documents))
    antctl("uninstall -y")
    assert remaining(cluster) == [f"{plural}.crd.antrea.io" for plural in kept]


@pytest.mark.parametrize("command", [f"{INSTALL} --image one:1", "uninstall -y"])
def test_temporary_objects_of_a_killed_run_are_deleted(antctl: Antctl, kube: Kube, command: str) -> None:
    def exists(level: str) -> bool:
        return kube.get(f"/api/v1/namespaces/{level}").get("status", {}).get("phase") == "Active"

    for level in ("restricted", "privileged"):
        metadata = {"name": level, "labels": check_namespace.labels(level)}
        kube.create("/api/v1/namespaces", {"metadata": metadata})
    wait_until(lambda: kube.get(f"{CORE}/serviceaccounts/default"))
    spec = {"containers": [{"name": "main", "image": "one:1"}]}
    kube.create(f"{CORE}/pods", {"metadata": {"name": "left", "labels": {RUN_LABEL: "1"}}, "spec": spec})
    antctl(command)
    assert not kube.get(f"{CORE}/pods/left")
    assert (exists("restricted"), exists("privileged")) == (False, True)


def test_new_installation_names_older_pods_and_explains_a_long_wait(
    antctl: Antctl, kube: Kube, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("antctl.status.reporting.EXPLAIN_AFTER", 0)
    wait_until(lambda: kube.get(f"{CORE}/serviceaccounts/default"))
    for name, phase in (("dns", "Running"), ("host", "Running"), ("new", "Pending")):
        spec = {"containers": [{"name": "main", "image": "one:1"}], "hostNetwork": name == "host"}
        kube.create(f"{CORE}/pods", {"metadata": {"name": name}, "spec": spec})
        kube.patch(f"{CORE}/pods/{name}/status", {"status": {"phase": phase}})
    command = "install --skip-node-checks --image one:1 --wait 1s"
    output = antctl(command, fails=True)
    assert "Recreate kube-system/dns.\n" in output
    assert "Next: " in output.partition("Waiting for")[2].partition("Recreate")[0]
    assert "Recreate" not in antctl(command, fails=True)


def test_install_stops_before_changing_an_unsuitable_cluster(
    cluster: Cluster, antctl: Antctl, kube: Kube
) -> None:
    def error(flags: str = "") -> str:
        return antctl(f"install --image one:1 --wait 0 {flags}", fails=True)

    assert "cluster-admin" in error(f"-k {cluster.user('developer')}")
    assert "IPsec needs a key" in error("--set trafficEncryptionMode=ipsec")
    kube.create("/api/v1/nodes", {"metadata": {"name": "bare"}})
    assert "no Pod CIDR: bare" in error()
    k3s = {"k3s.io/node-args": '["server"]', "flannel.alpha.coreos.com/backend-type": "vxlan"}
    kube.patch("/api/v1/nodes/bare", {"metadata": {"annotations": k3s}})
    assert "the Flannel inside k3s, on bare" in error("--dry-run")
    k3s["k3s.io/node-args"] = '["server","--flannel-backend","none"]'
    kube.patch("/api/v1/nodes/bare", {"metadata": {"annotations": k3s}})
    assert "no Pod CIDR: bare" in error()
    labels = {"app": "other"}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
    spec = {"selector": {"matchLabels": labels}, "template": pod}
    daemon_sets = AGENT.rpartition("/")[0]
    kube.create(daemon_sets, {"metadata": {"name": "calico-node"}, "spec": spec})
    assert "another CNI plugin: Calico (DaemonSet kube-system/calico-node)" in error()
    assert "the check failed on bare" in error("--set trafficEncapMode=networkPolicyOnly")
    assert not kube.items(f"{CORE}/pods")
    pod["spec"]["containers"][0]["image"] = "antrea/antrea-agent-ubuntu:v2.7.0"
    kube.create(daemon_sets, {"metadata": {"name": "antrea-agent"}, "spec": spec})
    assert "runs upstream Antrea" in error("--take-ownership")
    assert "runs upstream Antrea" in antctl("uninstall -y", fails=True)
    assert not kube.get(CONFIG)


def test_upgrade_checks_versions_and_module_and_hands_over_ovs_by_node(
    antctl: Antctl, kube: Kube, monkeypatch: pytest.MonkeyPatch
) -> None:
    """There is no kubelet, so the test provides the Nodes' reports and the Pods."""
    report = {"version": VERSION, "kernelDatapath": False}
    monkeypatch.setattr(preflight, "inspect_nodes", lambda *_: {"a": report})
    antctl(f"{INSTALL} --image one:1 --set ovsDatapathType=netdev --cni-bin-dir /a --cni-bin-dir /b")
    assert kube.get(CONFIG)["metadata"]["annotations"][versions.ANNOTATION] == VERSION
    leave = "install --wait 0 --set ovsDatapathType=null"
    assert "the kernel module openvswitch is missing on a" in antctl(leave, fails=True)

    report |= {"version": "0.1.0", "kernelDatapath": True}
    assert "the image one:1 on a has antrea-py 0.1.0" in antctl(leave, fails=True)
    for version, flags, remedy in (("0.1.0", "", "upgrade"), ("10.0.0", "--image two:2", "downgrade")):
        kube.patch(CONFIG, {"metadata": {"annotations": {versions.ANNOTATION: version}}})
        assert f"{remedy} with --image" in antctl(f"{INSTALL} {flags}", fails=True)
    leave += " --allow-version-mismatch"

    def start_ovs(component: str, node: str) -> None:
        container, name = {"name": "antrea-ovs", "image": "one:1"}, f"{component}-{node}"
        metadata = {"name": name, "labels": {"app": "antrea", "component": component}}
        if component == "antrea-ovs":
            owner = {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": component, "controller": True}
            metadata["ownerReferences"] = [owner | {"uid": kube.get(OVS)["metadata"]["uid"]}]
        spec = {"nodeName": node, "serviceAccountName": "antrea-agent", "containers": [container]}
        kube.create(f"{CORE}/pods", {"metadata": metadata, "spec": spec})
        status = {"containerStatuses": [container | {"state": {"running": {}}}]}
        kube.patch(f"{CORE}/pods/{name}/status", {"status": status})

    for component, node in (("antrea-ovs", "a"), ("antrea-ovs", "b"), ("antrea-agent", "a")):
        start_ovs(component, node)
    assert "Omit --no-wait" in antctl(f"{leave} --no-wait", fails=True)
    assert "the agents on b have not been replaced" in antctl(leave, fails=True)
    wait_until(lambda: not kube.get(OVS))
    assert not any("ownerReferences" in pod["metadata"] for pod in handover.remaining(kube))
    assert [pod["spec"]["nodeName"] for pod in handover.remaining(kube)] == ["b"]
    start_ovs("antrea-agent", "b")
    handover.finish(kube, 0, print)
    assert handover.remaining(kube) == []
    assert Hosts.read({AGENT: kube.get(AGENT)}).bin_dirs == ["/a", "/b"]


def test_change_of_encryption_warns_and_restarts_all_agents_once_one_is_ready(
    antctl: Antctl, kube: Kube
) -> None:
    """There is no kubelet, so the test provides the Pods and the agents' reports."""

    def start_agent(node: str) -> None:
        metadata = kube.get(AGENT)["spec"]["template"]["metadata"] | {"name": f"agent-{node}"}
        spec = {"nodeName": node, "serviceAccountName": "antrea-agent"}
        spec["containers"] = [{"name": "antrea-agent", "image": "one:1"}]
        kube.create(f"{CORE}/pods", {"metadata": metadata, "spec": spec})
        report = Report(VERSION, modes=Settings(kube.get(CONFIG)["data"]).modes())
        annotations = {CONNECTIVITY: msgspec.json.encode(report).decode()}
        heartbeat = {"type": "AgentHealthy", "status": "True", "lastHeartbeatTime": now}
        info = {"metadata": {"name": node, "annotations": annotations}, "agentConditions": [heartbeat]}
        kube.delete(AGENT_INFOS.path(node))
        kind = {"apiVersion": AGENT_INFOS.api_version, "kind": "AntreaAgentInfo"}
        kube.create(AGENT_INFOS.path(), kind | info | {"version": VERSION})

    def mark_ready(node: str) -> None:
        status = {"conditions": [{"type": "Ready", "status": "True"}]}
        kube.patch(f"{CORE}/pods/agent-{node}/status", {"status": status})

    def running() -> list[str]:
        pods = kube.items(f"{CORE}/pods")
        return [pod["spec"]["nodeName"] for pod in pods if "deletionTimestamp" not in pod["metadata"]]

    now = f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
    antctl(f"{INSTALL} --image one:1")
    for node in "abc":
        kube.create("/api/v1/nodes", {"metadata": {"name": node}})
        start_agent(node)
        mark_ready(node)
    install, warning = "install --skip-node-checks --wait 0", "Warning: changing trafficEncryptionMode"
    assert "Warning: changing" not in antctl(f"{install} --set auditLogging.maxSize=100", fails=True)

    printed = antctl(f"{install} --set trafficEncryptionMode=wireGuard", fails=True)
    assert printed.index(warning) < printed.index("Upgrading to")
    assert "so the others were not restarted" in printed
    kube.delete(f"{CORE}/pods/agent-a", gracePeriodSeconds="0")
    start_agent("a")
    assert "so the others were not restarted" in antctl(install, fails=True)
    assert running() == ["a", "b", "c"]
    assert "it is wireGuard on a; none on b" in antctl("status", fails=True)

    mark_ready("a")
    kube.patch(AGENT, {"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}}})
    assert "restart all at once: kubectl" in antctl(install, fails=True)
    assert running() == ["a", "b", "c"]
    kube.patch(AGENT, {"spec": {"updateStrategy": {"type": "RollingUpdate"}}})
    assert "Restarting the other 2" in antctl(install, fails=True)
    assert running() == ["a"]


@pytest.mark.parametrize("values", sorted(helm.CHARTS.glob("antrea/platforms/*")), ids=lambda path: path.stem)
def test_platform_has_the_same_agent_with_antctl_and_helm(values: Path) -> None:
    settings, hosts = Settings({}), Hosts(values.stem)
    hosts.bin_dirs = [*hosts.effective_bin_dirs, "/usr/lib/cni"]
    platforms.choose_traffic_mode(hosts.platform, settings, print)
    objects = plan.build("antrea-py:latest", settings, {}, flows=False, hosts=hosts)
    chart = rendered("cni.extraHostBinPaths={/usr/lib/cni}", yaml.safe_load(values.read_text()))
    assert (
        objects[AGENT]["spec"]["template"]["spec"]
        == chart["DaemonSet/antrea-agent"]["spec"]["template"]["spec"]
    )
    assert essence(objects[CONFIG]["data"]) == essence(chart["ConfigMap/antrea-config"]["data"])


def test_installations_of_other_tools(cluster: Cluster, antctl: Antctl, kube: Kube, tmp_path: Path) -> None:
    (overlay := tmp_path / "my-cluster").mkdir()
    base = os.path.relpath(ROOT / "deploy/overlays/wireguard", overlay)
    (overlay / "kustomization.yaml").write_text(f"resources: [{base}]")
    cluster.kubectl("apply", "-k", str(overlay), timeout=300)
    before = kube.get(CONFIG)["data"], containers(kube.get(AGENT))
    assert "add --take-ownership" in antctl(INSTALL, fails=True)
    antctl(f"{INSTALL} --take-ownership")
    assert (kube.get(CONFIG)["data"], containers(kube.get(AGENT))) == before

    path = f"{binaries.require('kubectl').parent}:{os.environ['PATH']}"
    environment = {"PATH": path, "KUBECONFIG": str(cluster.kubeconfig), "HOME": str(tmp_path)}
    [script] = code("operations/uninstall.md", "Remove it from the cluster")
    subprocess.run(["sh", "-ec", script], cwd=overlay, env=environment, check=True)
    assert remaining(cluster) == []

    subprocess.run(["sh", "-ec", helm.script("Install", tmp_path, cluster.kubeconfig, {})], check=True)
    for command in (f"{INSTALL} --take-ownership", "uninstall -y"):
        assert "belongs to the Helm release antrea" in antctl(command, fails=True)


@pytest.mark.parametrize("overlay", sorted(path.name for path in (ROOT / "deploy/overlays").iterdir()))
def test_the_manifest_matches_kustomize(overlay: str) -> None:
    directory = ROOT / "deploy/overlays" / overlay
    expected = helm.objects(
        subprocess.check_output([binaries.require("kubectl"), "kustomize", directory], text=True)
    )
    settings = Settings(expected["ConfigMap/antrea-config"]["data"])
    objects = plan.build("antrea-py:latest", settings, {}, flows=False)
    del objects[CONFIG]["metadata"]["annotations"]
    for path in objects.keys() & WORKLOADS:
        del objects[path]["metadata"]["annotations"]
        template = objects[path]["spec"]["template"]["metadata"]
        template.setdefault("annotations", {}).pop(plan.CHECKSUM, None)
        if not template["annotations"]:
            del template["annotations"]
    assert objects == {path_of(each): each for each in expected.values()}


def test_no_encap_installation_names_the_stored_egresses(
    cluster: Cluster, kube: Kube, capsys: pytest.CaptureFixture[str]
) -> None:
    spec = {"appliedTo": {"podSelector": {}}, "egressIP": "192.0.2.1"}
    egress = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "Egress", "metadata": {"name": "forgotten"}}
    kube.create("/apis/crd.antrea.io/v1beta1/egresses", egress | {"spec": spec})
    line = f"antctl -k {cluster.kubeconfig} install --image one:1 --dry-run --set trafficEncapMode=noEncap"
    for flags, warns in (("", True), ("--set featureGates.Egress=false", False)):
        assert run(f"{line} {flags}".split()) == 0
        assert ("source address of their Pods: forgotten" in capsys.readouterr().err) == warns

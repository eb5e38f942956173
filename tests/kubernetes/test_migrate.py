"""The lock and the plans of antctl migrate, on a real kube-apiserver. tests/cluster/migration moves Nodes."""

from __future__ import annotations

import json
from collections.abc import Callable

import pytest

from antctl.api.controller import CONTROLLER_INFO
from antctl.errors import CommandError
from antctl.kube.client import AGENT, CONFIG, CONTROLLER, CORE, Kube
from antctl.main import run
from antctl.migrate import detection, lock
from antctl.migrate.egress import EgressPools
from antctl.migrate.nodes import Nodes
from antctl.status import reporting
from antctl.status.migration import RECORD, Phase, Record
from apis.antrea.migration import LABEL
from client.resources import CUSTOM_RESOURCE_DEFINITIONS, EGRESSES, EXTERNAL_IP_POOLS
from tests.cluster.migration import plugins, upstream_objects
from tests.cluster.migration.egress_owners import EGRESS, POOL
from tests.kubernetes.cluster import Cluster
from tests.kubernetes.migration import FLANNEL, add_daemon_set, add_node, section
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(600)]

Plan = Callable[..., str]
NEWER_EGRESS = {"spec": {"ipFamilyPolicy": "SingleStack"}}


def test_second_run_is_refused_while_the_first_renews_the_lease(
    kube: Kube, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lock, "DURATION", 300)
    refused = pytest.raises(CommandError, match="another antctl migrate is running")
    with lock.held(kube, print), refused, lock.held(kube, print):
        pass
    assert not kube.get(lock.LEASE)


def test_run_that_was_suspended_writes_nothing_after_a_takeover(
    kube: Kube, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lock, "DURATION", 1)
    monkeypatch.setattr(lock, "RENEWAL", 3600)
    with lock.held(kube, print) as first, lock.held(kube, print) as second:
        with pytest.raises(CommandError, match="has taken over"):
            first.create(f"{CORE}/configmaps", {"metadata": {"name": "written"}})
        second.create(f"{CORE}/configmaps", {"metadata": {"name": "written"}})


def test_plan_depends_on_the_installed_plugin(kube: Kube, plan: Plan) -> None:
    assert "use antctl install" in plan(fails=True)
    assert "no migration to roll back" in plan("--rollback", fails=True)
    add_node(kube, "a", FLANNEL, "10.0.0.0/24")
    add_daemon_set(kube, "own-network")
    assert "keep running: kube-system/own-network" in plan()
    assert "Stop another CNI plugin (kube-system/own-network)" in plan("--daemon-set=kube-system/own-network")
    assert "there is no DaemonSet own-network" in plan("--daemon-set=own-network", fails=True)
    add_daemon_set(kube, "kube-flannel-ds")
    assert "Move a, one at a time" in plan()
    assert "check with real packets" in plan()
    assert "real packets" not in plan("--skip-connectivity-check")
    assert "is not an image name" in plan("--image=a b", fails=True)
    assert "--cni-conf-dir" in plan("--cni-conf-dir=relative", fails=True)
    assert "turn on encryption afterwards" in plan("--set=trafficEncryptionMode=wireGuard", fails=True)
    add_node(kube, "b", dict.fromkeys(FLANNEL, "host-gw"))
    add_daemon_set(kube, "kube-multus-ds")
    output = plan(fails=True)
    assert "All Pod traffic pauses" in output
    assert "These Nodes have no Pod CIDR: b." in output
    assert "Multus (kube-system/kube-multus-ds)" in output
    kube.patch("/api/v1/nodes/a", {"metadata": {"labels": {LABEL: "moved"}}})
    assert "its ConfigMap antrea-migration is gone" in plan(fails=True)
    kube.patch("/api/v1/nodes/a", {"metadata": {"labels": {LABEL: "done"}}})
    detection.detect(kube, ()).create(kube)
    assert "is not antctl's" in plan(fails=True)
    kube.delete(RECORD)
    kube.patch("/api/v1/nodes/a", {"metadata": {"labels": {LABEL: None}}})
    add_daemon_set(kube, "cilium")
    assert "several network plugins (Cilium, Flannel)" in plan(fails=True)
    add_daemon_set(kube, "antrea-agent-previous")
    assert "its ConfigMap antrea-migration is gone" in plan(fails=True)


def test_pod_that_runs_to_completion_needs_a_confirmation(cluster: Cluster, kube: Kube, plan: Plan) -> None:
    add_node(kube, "a", FLANNEL, "10.0.0.0/24")
    add_daemon_set(kube, "kube-flannel-ds")
    cluster.kubectl("create", "serviceaccount", "jobs")
    for name, policy in {"server": "Always", "job": "Never"}.items():
        spec = {"nodeName": "a", "restartPolicy": policy, "serviceAccountName": "jobs"}
        spec["containers"] = [{"name": "a", "image": "a"}]
        kube.create("/api/v1/namespaces/default/pods", {"metadata": {"name": name}, "spec": spec})
    rest, _, losses = plan().partition("Needs your confirmation")
    assert "a, restarted in place: default/server\n" in rest
    assert "default/job" in losses


def test_plan_says_that_a_new_image_restarts_the_moved_agents(kube: Kube, plan: Plan) -> None:
    add_node(kube, "a", FLANNEL, "10.0.0.0/24")
    add_daemon_set(kube, "antrea-agent")
    Record(method="flannel", plugin="Flannel", installed=True, image="a/b:1").create(kube)
    assert "changed flags" not in plan("--image=a/b:1")
    assert "changed flags" in plan("--image=a/b:2")


def test_rollback_names_the_deleted_objects_of_the_plugin(cluster: Cluster, kube: Kube, plan: Plan) -> None:
    add_node(kube, "a", FLANNEL, "10.0.0.0/24")
    cluster.kubectl("apply", "-f", "-", input=plugins.manifest("flannel.yaml", programs="/", command="[a]"))
    record = detection.detect(kube, ())
    record.phase = Phase.COMPLETE
    record.create(kube)
    assert "antrea-agent is missing. Restore it with antctl install." in plan("--rollback", fails=True)
    add_daemon_set(kube, "antrea-agent")
    assert "Return a, one at a time" in plan("--rollback")
    assert "--rollback takes no" in plan("--rollback", "--cni-bin-dir=/bin", fails=True)
    cluster.kubectl("-n", "kube-flannel", "delete", "configmap/kube-flannel-cfg", "clusterrole/flannel")
    assert "without configmaps/kube-flannel-cfg, clusterroles/flannel." in plan("--rollback", fails=True)


def test_plan_names_upstreams_features_that_cannot_move_live(
    cluster: Cluster, kube: Kube, plan: Plan
) -> None:
    kinds = ("ClusterRole", "ClusterRoleBinding", "ConfigMap", "DaemonSet", "Deployment")
    installed = [each for each in upstream_objects.build() if each["kind"] in kinds]
    cluster.kubectl("apply", "-f", "-", input="\n".join(map(json.dumps, installed)))
    info = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "AntreaControllerInfo", "version": "v1.15.2"}
    kube.create(CONTROLLER_INFO.rpartition("/")[0], info | {"metadata": {"name": "antrea-controller"}})
    assert "reports the version v1.15.2" in plan(fails=True)
    kube.patch(CONTROLLER_INFO, {"version": "v2.4.1"})
    settings = "trafficEncryptionMode: wireGuard\nnodePortLocal: {enable: true}"
    kube.patch(f"{CORE}/configmaps/antrea-config", {"data": {"antrea-agent.conf": settings}})
    add_node(kube, "linux", cidr="10.0.0.0/24")
    add_node(kube, "windows", system="windows")
    for name, rule in (
        ("sites", {"action": "Drop"}),
        ("inspected", {"action": "Allow", "l7Protocols": [{"http": {}}]}),
    ):
        egress = [rule | {"to": [{"fqdn": "*.example.com"}]}]
        spec = {"priority": 1, "appliedTo": [{"podSelector": {}}], "egress": egress}
        policy = {"apiVersion": "crd.antrea.io/v1beta1", "kind": "ClusterNetworkPolicy", "spec": spec}
        kube.create(
            "/apis/crd.antrea.io/v1beta1/clusternetworkpolicies", policy | {"metadata": {"name": name}}
        )
    output = plan("--set=noSNAT=true", fails=True)
    rest, _, obstacles = output.partition("Must be resolved first")
    rest, _, losses = rest.partition("Needs your confirmation")
    assert "Found upstream Antrea v2.4.1." in rest
    assert "NodePortLocal" in rest
    assert "deny, pass or inspect it in inspected, sites" in " ".join(losses.split())
    assert "up to 2.7" not in losses
    for obstacle in (
        "wireguard tunnels",
        "no agent for Windows: windows",
        "linux has none",
        "--set afterwards",
    ):
        assert obstacle in obstacles
    crd = CUSTOM_RESOURCE_DEFINITIONS.path("egresses.crd.antrea.io")
    field = "/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/ipFamilyPolicy"
    kube.patch(crd, [{"op": "add", "path": field, "value": {"type": "string"}}])
    cluster.kubectl("apply", "-f", "-", input=POOL + EGRESS.format("a", "172.30.0.101"))
    wait_until(lambda: "ipFamilyPolicy" in kube.patch(EGRESSES.path("a"), NEWER_EGRESS)["spec"])
    kube.patch(CONTROLLER_INFO, {"version": "v2.10.0"})
    losses = section(plan(fails=True), "Needs your confirmation")
    assert "implements Antrea up to 2.7" in losses
    assert "The Egress a loses spec.ipFamilyPolicy." in losses


def test_pool_is_not_changed_while_one_of_its_nodes_is_unreachable(cluster: Cluster, kube: Kube) -> None:
    for name in "abc":
        add_node(kube, name)
    cluster.kubectl("apply", "-f", "-", input=POOL + EGRESS.format("a", "172.30.0.101"))
    pools = EgressPools(kube, Nodes(kube), lambda *_: pytest.fail("released"), print)
    kube.patch("/api/v1/nodes/b/status", {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}})
    with pytest.raises(
        CommandError, match="b is unreachable, and may hold addresses of the ExternalIPPool all"
    ):
        pools.vacate(["a"], forward=True)
    assert kube.get(EXTERNAL_IP_POOLS.path("all"))["spec"]["nodeSelector"] == {}
    kube.delete("/api/v1/nodes/b")
    pools.vacate(["a"], forward=True)
    assert pools.in_use()[0].allowed == {"c"}


def test_no_encap_rollback_does_not_wait_for_upstream_to_take_egresses(cluster: Cluster, kube: Kube) -> None:
    for name in "ab":
        add_node(kube, name)
    kube.patch("/api/v1/nodes/a", {"metadata": {"labels": {LABEL: "moved"}}})
    cluster.kubectl("apply", "-f", "-", input=POOL + EGRESS.format("a", "172.30.0.101"))
    kube.patch(f"{EGRESSES.path('a')}/status", {"status": {"egressNode": "a"}})
    pools = EgressPools(kube, Nodes(kube), lambda *_: None, print, upstream_assigns=False)
    pools.vacate(["a"], forward=False)
    assert pools.in_use()[0].allowed == {"b"}


def test_status_names_a_pool_while_it_selects_no_node(cluster: Cluster, kube: Kube) -> None:
    for name in "ab":
        add_node(kube, name)
    cluster.kubectl("apply", "-f", "-", input=POOL + EGRESS.format("a", "172.30.0.101"))
    kube.patch(f"{EGRESSES.path('a')}/status", {"status": {"egressNode": "a"}})
    saved = {path: {} for path in (AGENT, CONFIG, CONTROLLER)}
    Record(method="upstream", plugin="upstream Antrea", installed=True, saved=saved).create(kube)

    def release(*_):
        raise CommandError(reporting.collect(kube)["Migration"].problems[0].subject)

    with pytest.raises(CommandError, match=r"^ExternalIPPool all$"):
        EgressPools(kube, Nodes(kube), release, print).vacate(["a"], forward=True)
    assert reporting.collect(kube)["Migration"].problems == []


def test_other_commands_notice_a_migration_without_its_record(
    cluster: Cluster, kube: Kube, plan: Plan, capsys: pytest.CaptureFixture[str]
) -> None:
    add_node(kube, "a")
    add_daemon_set(kube, "antrea-agent")
    kube.patch("/api/v1/nodes/a", {"metadata": {"labels": {LABEL: "moved"}}})
    for command in (["install", "--image=a/b:1"], ["uninstall"], ["status"]):
        assert run(["antctl", "-k", str(cluster.kubeconfig), *command]) == 1
        assert f"the Node a has the label {LABEL}" in "".join(capsys.readouterr())
    Record(method="flannel", plugin="Flannel", phase=Phase.COMPLETE).create(kube)
    assert "is gone or outdated" in plan(fails=True)
    kube.delete(RECORD)
    Record(method="upstream", plugin="upstream Antrea").create(kube)
    assert "antrea-config' is missing" in plan(fails=True)


@pytest.mark.parametrize("state", ["", '{"version": 2, "method": "flannel", "plugin": "Flannel"}'])
def test_unreadable_state_is_named_and_kept(kube: Kube, plan: Plan, state: str) -> None:
    kube.create(
        f"{CORE}/configmaps", {"metadata": {"name": "antrea-migration"}, "data": {"state.json": state}}
    )
    assert "cannot read the migration's state in the ConfigMap" in plan(fails=True)
    assert kube.get(RECORD)

"""How antctl install adapts to platforms and hosts, and how it reports their faults."""

from __future__ import annotations

import json
from typing import Any

import pytest

from antctl.errors import CommandError
from antctl.install import connectivity, plan, platforms, preflight
from antctl.install.hosts import HOSTS, Hosts, host_paths
from antctl.install.settings import Settings
from antctl.kube import manifests
from antctl.kube.client import AGENT, CONFIG, CONTROLLER, WORKLOADS, Object
from antctl.kube.pods import diagnose

STANDARD = {"binDirs": ["/opt/cni/bin"], "confDir": "/etc/cni/net.d"}
DEBIAN = STANDARD | {"binDirs": ["/usr/lib/cni"]}
CONTROL_PLANE = "node-role.kubernetes.io/control-plane"


def node(name: str = "a", label: str = "a", system: str = "", **spec: Any) -> Object:
    metadata = {"name": name, "labels": {label: ""}}
    return {"metadata": metadata, "spec": spec, "status": {"nodeInfo": {"osImage": system}}}


@pytest.mark.parametrize(
    ("version", "member", "expected"),
    [
        ("v1.33.1-eks-595af52", node(providerID="aws:///a/i-1"), "eks"),
        ("v1.33.1-eks-595af52", node(providerID="aws:///a/i-1", label=CONTROL_PLANE), "generic"),
        ("v1.33.1", node(providerID="aws:///a/i-1"), "generic"),
        ("v1.33.1-gke.100", node(providerID="gce://a/b/c"), "gke"),
        ("v1.33.1-gke.100", node(providerID="vsphere://a"), "generic"),
        ("v1.33.1", node(label="kubernetes.azure.com/cluster"), "aks"),
        ("v1.33.1", node(providerID="azure:///a"), "generic"),
        ("v1.33.1", node(providerID="gce://a/b/c", system="Talos (v1.10.3)"), "talos"),
        ("v1.33.1", node(label="microk8s.io/cluster"), "microk8s"),
    ],
)
def test_platform_is_detected_from_version_and_nodes(version: str, member: Object, expected: str) -> None:
    assert platforms.detect(version, [member]) == expected


@pytest.mark.parametrize(
    ("platform", "reports", "expected"),
    [
        ("", [DEBIAN, DEBIAN], ["/usr/lib/cni"]),
        ("", [DEBIAN, STANDARD], ["/usr/lib/cni", "/opt/cni/bin"]),
        ("", [DEBIAN, {}], ["/usr/lib/cni", "/opt/cni/bin"]),
        ("", [{"binDirs": ["/usr/libexec/cni", "/opt/cni/bin/"]}], ["/opt/cni/bin"]),
        ("", [{"binDirs": ["/var/snap/microk8s/8148/opt/cni/bin"]}], [platforms.BIN_DIRS["microk8s"]]),
        ("", [{"binDirs": ["/usr/bin", "//usr/lib/cni"]}], ["/usr/lib/cni"]),
        ("gke", [{}], ["/home/kubernetes/bin"]),
    ],
)
def test_every_runtime_finds_the_plugin(platform: str, reports: list[Object], expected: list[str]) -> None:
    hosts = Hosts(platform)
    hosts.detect(dict(zip("ab", reports, strict=False)))
    assert hosts.effective_bin_dirs == expected


def test_different_configuration_directories_are_refused() -> None:
    with pytest.raises(CommandError, match=r"net\.d on a; /other on b"):
        Hosts().detect({"a": STANDARD, "b": STANDARD | {"confDir": "/other"}})


def test_flags_survive_upgrades_until_set_to_auto() -> None:
    def install(existing: Object, bin_dirs: list[str], conf_dir: str) -> Object:
        hosts = Hosts.read(existing)
        hosts.override(bin_dirs, conf_dir)
        hosts.detect({"a": DEBIAN})
        return plan.build("a", Settings({}), existing, flows=False, hosts=hosts)

    upgraded = install(install({}, ["/a", "/b"], "/conf"), [], "")
    for path in (AGENT, CONFIG):  # a repeated uninstall has only the ConfigMap
        assert list(Hosts.read({path: upgraded[path]}).mounts().values()) == ["/conf", "/a", "/b"]
    detected = Hosts.read(install(upgraded, ["auto"], "auto"))
    assert (detected.bin_dirs[-1], detected.conf_dir) == ("/usr/lib/cni", "/etc/cni/net.d")


@pytest.mark.parametrize("path", ["cni", "/", "/a/..", "/a\nb", "", "/a ", "/a,/b", "/a:/b"])
def test_invalid_directory_is_refused(path: str) -> None:
    with pytest.raises(CommandError, match="use an absolute path"):
        Hosts().override([path], "")


def test_plugin_without_daemonset_is_refused_unless_it_is_gkes_own() -> None:
    with pytest.raises(CommandError, match=r"Flannel \(the device flannel.1 on a\)"):
        preflight.check_cni_files({"a": {"otherPlugins": {}, "otherDevices": {"Flannel": "flannel.1"}}})
    reports = {"a": {"otherPlugins": {"10-containerd-net.conflist": "ptp"}, "confDir": "/conf"}}
    preflight.check_cni_files(reports, "gke")
    with pytest.raises(CommandError, match="/conf/10-containerd-net"):
        preflight.check_cni_files(reports)


def test_every_missing_and_unchecked_requirement_is_named() -> None:
    notes: list[str] = []
    reports = {"a": {"missing": ["x", "y"]}, "b": {"missing": ["x"], "unchecked": ["z"]}}
    with pytest.raises(CommandError, match="a, b: x\n  a: y"):
        preflight.check_requirements(reports, notes.append)
    assert notes == ["Not checked on b: z"]


def test_all_workloads_allow_for_selinux_and_slow_starts() -> None:
    objects = manifests.load([manifests.BASE, *(p for p in manifests.OPTIONAL if p != manifests.IPSEC)])
    ipsec = manifests.load([manifests.BASE, manifests.IPSEC])[AGENT]
    for workload in (ipsec, *(objects[path] for path in WORKLOADS)):
        pod = workload["spec"]["template"]["spec"]
        assert bool(host_paths(pod)) == (pod["securityContext"].get("seLinuxOptions") == {"type": "spc_t"})
        for probe in (each["startupProbe"] for each in pod["containers"] if "livenessProbe" in each):
            assert probe["periodSeconds"] * probe["failureThreshold"] >= 600


def test_controller_with_node_ipam_tolerates_nodes_that_are_not_ready() -> None:
    settings = Settings(
        {"antrea-controller.conf": "nodeIPAM: {enableNodeIPAM: true, clusterCIDRs: [10.0.0.0/16]}"}
    )
    pod = plan.build("a", settings, {}, flows=False)[CONTROLLER]["spec"]["template"]["spec"]
    assert {"key": "node.kubernetes.io/not-ready", "operator": "Exists", "effect": "NoSchedule"} in pod[
        "tolerations"
    ]


@pytest.mark.parametrize("state", [{"waiting": {"reason": "CrashLoopBackOff"}}, {"running": {}}])
def test_status_shows_the_error_of_a_restarting_agent(state: Object) -> None:
    log = "I1230 10:00:00 Starting\nantrea-agent: Linux lacks fwd.\nEnable it.\nI1230 10:00:01 ended\n"
    last = {"terminated": {"exitCode": 1, "message": log}}
    status = {"containerStatuses": [{"name": "antrea-agent", "state": state, "lastState": last}]}
    reason, _ = diagnose({"metadata": {"name": "a", "namespace": "b"}, "status": status})
    assert reason.endswith(": Linux lacks fwd. Enable it.")


def test_sample_is_bounded_and_has_each_kind_of_node() -> None:
    tainted, *alike = node("a", taints=[{}]), node("b"), node("c"), node("d")
    other = node("e", system="other", taints=[{}])
    assert connectivity.sample([tainted]) == [tainted]
    assert connectivity.sample([tainted, *alike]) == alike[:2]
    assert connectivity.sample([*alike, other]) == [alike[0], other]
    assert len(connectivity.sample([node(system=str(i)) for i in range(99)])) == connectivity.MAX_NODES


def test_address_outside_the_pod_cidr_fails_the_installation() -> None:
    pod = {"status": {"podIPs": [{"ip": "10.88.0.2"}]}}
    connectivity.check_addresses(node(podCIDRs=["fd00::/64", "10.88.0.0/24"]), pod)
    with pytest.raises(CommandError, match="another CNI plugin started it"):
        connectivity.check_addresses(node(podCIDRs=["10.244.0.0/24"]), pod)


@pytest.mark.parametrize("path", ["/etc", "/usr/bin", "/opt/cni/bin/antrea", "/etc/cron.d/cni"])
def test_unusual_directory_needs_the_administrators_flag(path: str) -> None:
    report = {"binDirs": [path], "confDir": path}
    with pytest.raises(CommandError, match=f"on b.*--cni-bin-dir /opt/cni/bin --cni-bin-dir {path}$"):
        Hosts().detect({"a": STANDARD, "b": report})
    with pytest.raises(CommandError, match=f"--cni-conf-dir {path}$"):
        Hosts().detect({"b": {"confDir": path}})
    (confirmed := Hosts()).override([path], path)
    for hosts in (confirmed, Hosts(bin_dirs=[path], conf_dir=path)):
        hosts.detect({"a": {}, "b": report})
        assert list(hosts.mounts().values()) == [path, path]


def test_flags_that_differ_from_a_runtime_cause_warnings() -> None:
    (hosts := Hosts()).override(["/usr/lib/cni"], "/conf")
    reports = {"a": STANDARD, "b": DEBIAN | {"confDir": "/conf/"}, "c": {}}
    assert [each.partition(" omits")[0] for each in hosts.warnings(reports)] == [
        "the container runtime of a uses '/opt/cni/bin', which --cni-bin-dir",
        "the container runtime of a uses '/etc/cni/net.d', which --cni-conf-dir",
    ]
    assert list(Hosts().warnings(reports)) == []


def test_a_migration_needs_the_runtimes_configuration_directory_or_a_link_to_it() -> None:
    (hosts := Hosts()).override([], "/conf")
    reports = {"linked": STANDARD | {"confDirIsLinked": True}, "same": {"confDir": "/conf"}, "unknown": {}}
    hosts.require_conf_dir(reports)
    assert list(hosts.warnings(reports)) == []
    with pytest.raises(CommandError, match=r"runtime of other reads '/etc/cni/net\.d'"):
        hosts.require_conf_dir(reports | {"other": STANDARD})


def test_one_report_does_not_move_the_configuration_of_other_nodes() -> None:
    with pytest.raises(CommandError, match=r"net\.d on a \(assumed\)"):
        Hosts().detect({"a": {}, "b": {"confDir": platforms.CONF_DIRS["microk8s"]}})


@pytest.mark.parametrize("damage", [{"binDirs": [1]}, {"confDir": None}, {"kernelDatapath": "false"}])
def test_malformed_report_is_refused(damage: Object) -> None:
    earlier = {"kernelDatapath": True, "servicesWork": True, "otherPlugins": {}}
    assert preflight.parse_report(json.dumps(earlier | {"newerKey": 1}))["unchecked"]
    for text in (json.dumps(earlier | damage), "{}", "[]", ""):
        with pytest.raises(CommandError, match="unexpected output"):
            preflight.parse_report(text)


def test_damaged_annotation_is_refused() -> None:
    for text in ('{"binDirs": ["/"]}', '{"confDir": "a"}', "[]", '{"a":' + "[" * 100_000):
        with pytest.raises(CommandError, match="remove it"):
            Hosts.read({CONFIG: {"metadata": {"annotations": {HOSTS: text}}}})


def test_cni_configuration_that_would_stop_the_agents_is_refused() -> None:
    with pytest.raises(CommandError, match="conflist is not valid JSON"):
        Settings({"antrea-cni.conflist": '{"name": "antrea",}'}).validate()
    for text in ("[]", "{}", '{"plugins": [1, {"type": "ptp"}]}'):
        with pytest.raises(CommandError, match='no plugin with the type "antrea"'):
            Settings({"antrea-cni.conflist": text}).validate()


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"name": None}, 'no "name"'),
        ({"cniVersion": 0.3}, "cniVersion 0.3, but"),
        ({"plugins": [{"type": "antrea"}, {}]}, 'without a "type"'),
    ],
)
def test_cni_configuration_that_would_stop_new_pods_is_refused(change: Object, message: str) -> None:
    network = {"name": "antrea", "plugins": [{"type": "antrea"}]} | change
    with pytest.raises(CommandError, match=message):
        Settings({"antrea-cni.conflist": json.dumps(network)}).validate()


def test_set_does_not_drop_one_of_two_equal_keys() -> None:
    settings = Settings(
        {"antrea-agent.conf": "featureGates: {BGPPolicy: true}\nfeatureGates: {Egress: true}"}
    )
    settings.assign("defaultMTU=1400")
    with pytest.raises(CommandError, match=r"featureGates.*edit configmap"):
        settings.validate()


def test_status_does_not_blame_the_last_log_line_of_a_killed_agent() -> None:
    state = {"terminated": {"exitCode": 137, "message": "I1230 10:00:00 Starting"}}
    status = {"containerStatuses": [{"name": "antrea-agent", "state": state}]}
    reason, _ = diagnose({"metadata": {"name": "a", "namespace": "b"}, "status": status})
    assert reason.endswith("has stopped: it received SIGKILL")


def test_image_of_another_architecture_is_named_with_its_remedy() -> None:
    ended = {"exitCode": 255, "message": "exec /usr/local/bin/install_cni: exec format error\n"}
    status = {"initContainerStatuses": [{"name": "install-cni", "state": {"terminated": ended}}]}
    _, remedy = diagnose({"metadata": {"name": "a", "namespace": "b"}, "status": status})
    assert "built for another architecture" in remedy

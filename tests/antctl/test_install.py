"""antctl install without a cluster, and the merge that keeps edits across versions."""

from __future__ import annotations

import os
from typing import Any

import pytest
import yaml

from antctl.health.components import Component, Problem
from antctl.install import plan, preflight
from antctl.install.settings import Settings
from antctl.kube import manifests
from antctl.kube.client import AGENT, CONTROLLER, OVS, containers
from antctl.kube.merge import merge
from antctl.main import run
from antctl.status import reporting
from tests.docs.pages import code


@pytest.fixture(autouse=True)
def _no_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBECONFIG", os.devnull)


def test_the_readmes_command_renders_without_a_cluster(capsys: pytest.CaptureFixture[str]) -> None:
    command = code("../README.md", "Quick start")[0].splitlines()[-1].split()
    assert run([*command, "--dry-run", "--flows"]) == 0
    objects = list(yaml.load_all(capsys.readouterr().out, yaml.CSafeLoader))
    workloads = [each for each in objects if each["kind"] in ("Deployment", "DaemonSet")]
    assert [each["metadata"]["name"] for each in workloads] == [
        "antrea-agent",
        "antrea-controller",
        "flow-aggregator",
    ]
    assert {container["image"] for each in workloads for container in containers(each)} == {command[-1]}
    crds = manifests.own_objects([manifests.CRDS])
    assert objects[: len(crds)] == list(crds.values())


@pytest.mark.parametrize(
    ("setting", "name"),
    [("protectNFTables", "antrea-nftables"), ("featureGates.L7NetworkPolicy", "antrea-suricata")],
)
def test_a_setting_adds_its_daemonset(capsys: pytest.CaptureFixture[str], setting: str, name: str) -> None:
    assert run(["antctl", "install", "--image=a:1", "--dry-run", f"--set={setting}=true"]) == 0
    objects = yaml.load_all(capsys.readouterr().out, yaml.CSafeLoader)
    [daemonset] = (each for each in objects if each["metadata"]["name"] == name)
    assert [container["image"] for container in containers(daemonset)] == ["a:1"]


def test_the_bgp_gate_adds_the_speaker_and_its_rights(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["antctl", "install", "--image=a:1", "--dry-run", "--set=featureGates.BGPPolicy=true"]) == 0
    objects = yaml.load_all(capsys.readouterr().out, yaml.CSafeLoader)
    added = {each["kind"]: each for each in objects if each["metadata"]["name"].endswith("-bgp")}
    assert set(added) == {"ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding", "DaemonSet"}
    assert [container["image"] for container in containers(added["DaemonSet"])] == ["a:1"]


MULTICLUSTER = "--set featureGates.Multicluster=true"
GATEWAY = f"{MULTICLUSTER} --set multicluster.enableGateway=true"
STRETCHED = "--set multicluster.enableStretchedNetworkPolicy=true"
WIREGUARD = "--set multicluster.trafficEncryptionMode=wireGuard"


def test_settings_are_accepted_with_their_prerequisites() -> None:
    nftables = "--set hostNetworkMode=nftables --set featureGates.NFTablesHostNetworkMode=true"
    flags = f"{GATEWAY} {STRETCHED} {WIREGUARD} {nftables}"
    assert run(["antctl", "install", "--dry-run", "--image=a", *flags.split()]) == 0


@pytest.mark.parametrize(
    "flags, message",
    [
        ("--image=", "--image is required"),
        ("--image=https://registry.example/a", "is not an image name"),
        ("--set tunnelType", "write KEY=VALUE"),
        ("--set tunelType=gre", "Did you mean tunnelType?"),
        ("--set controller.tunnelType=gre", "unknown key"),
        ("--set tunnelType=vxaln", "write one of geneve, vxlan"),
        ("--set controller.apiPort=70000", "a port is 1 to 65535"),
        ("--set noSNAT=maybe", "must be true or false"),
        ("--set defaultMTU=[", "--set defaultMTU"),
        ("--set ovsDatapathType=userspace", "or netdev (userspace)"),
        ("--set ovsDatapathType=netdev --set trafficEncryptionMode=wireguard", "ovsDatapathType: system"),
        ("--set trafficEncryptionMode=ipsec --set ipsec.authenticationMode=cert", "gate IPsecCertAuth"),
        ("--set enableBridgingMode=true", "AntreaIPAM feature gate"),
        (
            "--set enableBridgingMode=true --set featureGates.AntreaIPAM=true --set trafficEncapMode=noEncap",
            "requires noSNAT",
        ),
        ("--set hostNetworkMode=nft", "write iptables or nftables"),
        ("--set hostNetworkMode=nftables", "gate NFTablesHostNetworkMode"),
        (f"{GATEWAY} --set multicluster.trafficEncryptionMode=ipsec", "write wireGuard or none"),
        (f"{MULTICLUSTER} {STRETCHED}", "enableGateway too"),
        (f"{GATEWAY} --set trafficEncryptionMode=wireGuard", "trafficEncryptionMode none"),
        (f"{GATEWAY} {WIREGUARD} --set ovsDatapathType=netdev", "ovsDatapathType system"),
        ("--set tlsMinVersion=1.3", "VersionTLS13"),
        ("--set egress.exceptCIDRs=[10.0.0.1]", "such as 192.0.2.1/32"),
        ("--set kubeAPIServerOverride=https://api:port", "write HOST:PORT"),
        ("--set ovsBridge=a/b", "such as br-int"),
        ("--set apiPort=9000", "set agent.apiPort or controller.apiPort"),
        ("--set runDir=/run/a", "the manifests depend on"),
        ("--flows --set flowExporter.flowCollectorAddr=own:4739", "already export to own:4739"),
    ],
)
def test_invalid_flags_print_no_manifest(
    flags: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["antctl", "install", "--dry-run", "--image=a", *flags.split()]) == 1
    out, err = capsys.readouterr()
    assert not out
    assert message in err


@pytest.mark.parametrize(
    ("key", "valid", "malformed"),
    [
        (
            "kubeAPIServerOverride",
            ["api.example.com", "192.0.2.1:6443/", "https://[2001:db8::1]:6443/prefix"],
            ["https//api:6443", "https://192.0.2:6443", "api server", "https://a,b", "https://<API>:6443"],
        ),
        (
            "controllerAddress",
            ["192.0.2.1:10349"],
            ["192.0.2.1.10349"],
        ),
        (
            "dnsServerOverride",
            ["dns.", "192.0.2.1:5353", "2001:db8::1", "[2001:db8::1]:53"],
            ["udp://192.0.2.1", "192.0.2.1:dns", "192.0.2.1:70000", "192.0.2.1,192.0.2.2", "192.0.2.256"],
        ),
    ],
)
def test_an_unusable_server_address_causes_a_warning(
    key: str, valid: list[str], malformed: list[str]
) -> None:
    def is_reported(value: str) -> bool:
        settings = Settings({})
        settings.assign(f"{key}={value}")
        return any(each.startswith(key) for each in settings.warnings())

    assert list(filter(is_reported, valid + malformed)) == malformed


def test_a_setting_goes_to_the_components_that_have_it() -> None:
    settings = Settings({})
    for each in (
        "featureGates.Egress=false",
        "controller.apiPort=9000",
        "transportInterface=a\nnoSNAT: true",
    ):
        settings.assign(each)
    files = {name: yaml.safe_load(text) for name, text in settings.data().items()}
    gates = {"featureGates": {"Egress": False}}
    assert files["antrea-agent.conf"] == gates | {"transportInterface": "a\nnoSNAT: true"}
    assert files["antrea-controller.conf"] == gates | {"apiPort": 9000}
    assert (
        containers(plan.build("a", settings, {}, flows=False)[CONTROLLER])[0]["ports"][0]["containerPort"]
        == 9000
    )


def test_chaining_on_the_userspace_datapath_of_an_old_cluster() -> None:
    settings = Settings(
        {"antrea-agent.conf": "{trafficEncapMode: networkPolicyOnly, ovsDatapathType: netdev}"}
    )
    objects = plan.build("a", settings, {}, flows=False, admission_policies=False)
    _agent, chaining, init = containers(objects[AGENT])
    assert chaining["name"] == "install-cni-chaining"
    assert "--chained" in init["args"]
    assert not any("admissionpolic" in path for path in objects)


@pytest.mark.parametrize(
    ("keys", "memory"),
    [("segmentationOffload", "128Mi"), ("afxdp", "548Mi"), ("afxdp, afxdpMaxPods: 0", "212Mi")],
)
def test_afxdp_ports_raise_the_memory_request(keys: str, memory: str) -> None:
    settings = Settings({"antrea-agent.conf": f"{{ovsDatapathType: netdev, ovsAcceleration: {keys}}}"})
    (ovs,) = containers(plan.build("a", settings, {}, flows=False)[OVS])
    assert ovs["resources"]["requests"]["memory"] == memory


def test_choosing_the_userspace_datapath_names_its_cost_and_the_remedies() -> None:
    settings, messages = Settings({}), []
    preflight.choose_datapath(settings, {"node-1": {"kernelDatapath": False}}, messages.append)
    assert settings.userspace
    (message,) = messages
    assert all(words in message for words in ("Warning", "node-1", "throughput", "ovsAcceleration"))


A, B, C = ({"name": name} for name in "abc")


@pytest.mark.parametrize(
    "previous, new, live, expected",
    [
        ({"x": 1, "y": 1}, {"x": 1, "y": 2}, {"x": 9, "y": 1}, {"x": 9, "y": 2}),
        ({"x": 1}, {"x": 2}, {"x": 9}, {"x": 2}),
        ({"x": 1, "y": 1}, {"y": 1}, {"x": 1, "z": 1}, {"z": 1}),
        ([A], [B], [A, C], [B, C]),
        ([A], [A | {"x": 1}], [A | {"y": 1}], [A | {"x": 1, "y": 1}]),
        (["a"], ["b"], ["a", "c"], ["b"]),
    ],
)
def test_an_edit_stays_unless_the_manifest_changes_that_field(
    previous: Any, new: Any, live: Any, expected: Any
) -> None:
    assert merge(previous, new, live) == expected


def test_the_status_of_many_failed_agents_fits_on_one_screen() -> None:
    problems = [Problem(f"agent {number}", "stopped\n\x1b[2J", "restart it") for number in range(5000)]
    text = reporting.to_text({"Agents": Component("0/5000 ready", problems)})
    assert len(text.splitlines()) < 10
    assert "4997 more" in text
    assert "\x1b" not in text

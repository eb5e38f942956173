"""What the charts render: the objects of kustomize, and for each value an effect or a warning."""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from deploy.helm import generate, values
from runtime import config, configkeys
from tests.deploy import helm
from tests.kubernetes import binaries

rendering = pytest.mark.kubernetes

GATEWAY = "featureGates.Multicluster=true,multicluster.enableGateway=true"
IPSEC = "trafficEncryptionMode=ipsec,tunnelType=gre"
OFFLOAD = "ovs.datapathType=netdev,ovs.acceleration=segmentationOffload"
AF_XDP = "ovs.datapathType=netdev,ovs.acceleration=afxdp"
VARIANTS = {
    "base": "crds.install=true",
    "overlays/bgp": "featureGates.BGPPolicy=true",
    "overlays/hybrid": "trafficEncapMode=hybrid",
    "overlays/no-encap": "trafficEncapMode=noEncap",
    "overlays/network-policy-only": "trafficEncapMode=networkPolicyOnly",
    "overlays/userspace-datapath": "ovs.datapathType=netdev",
    "overlays/wireguard": "trafficEncryptionMode=wireGuard",
    "overlays/ipsec": IPSEC,
    "overlays/ipsec-certificates": f"{IPSEC},ipsec.authenticationMode=cert,featureGates.IPsecCertAuth=true",
    "components/high-availability": "controller.replicas=3",
    "components/egress-aws": "egressAWS.enable=true",
    "components/nftables-owner": "agent.extraConfig.protectNFTables=true",
    "components/startup-taint": "controller.extraConfig.removeStartupTaint=true",
    "components/suricata": "featureGates.L7NetworkPolicy=true",
    "components/node-ipam": "nodeIPAM.enable=true,nodeIPAM.clusterCIDRs={10.10.0.0/16}",
    "components/secondary-network": "featureGates.SecondaryNetwork=true,featureGates.AntreaIPAM=true",
    "components/namespace-label": "webhooks.labelsMutator.enable=true",
}
OF_HELM = ("checksum/config", "antrea.io/from-values", "helm.sh/resource-policy")


def rendered(settings: str = "", given: Any = None) -> helm.Objects:
    words = ("template", "-n", "kube-system", helm.CHARTS / "antrea", f"--set=crds.install=false,{settings}")
    return helm.objects(helm.run(*words, values=given))


def kustomized(directory: Path, crds: bool = False) -> helm.Objects:
    texts = subprocess.check_output([binaries.require("kubectl"), "kustomize", directory], text=True)
    of_crds = re.compile(
        "^kind: CustomResourceDefinition|^  name: aggregate-(?!antrea-diagnostics)", re.MULTILINE
    )
    wanted = (text for text in texts.split("\n---\n") if crds or not of_crds.search(text))
    return helm.objects("\n---\n".join(wanted))


def essence(value: Any, name: str = "") -> Any:
    """Without Helm's annotations, and with files as they are read."""
    if name.endswith((".conf", ".conflist")):
        return {key: each for key, each in (yaml.safe_load(value) or {}).items() if each is not None}
    if not isinstance(value, dict):
        return value
    found = {key: essence(each, key) for key, each in value.items() if key not in OF_HELM}
    return {key: each for key, each in found.items() if (key, each) != ("annotations", {})}


def test_the_charts_are_up_to_date() -> None:
    assert list(generate.outdated()) == [], "run `make generate`"


def test_chart_defaults_are_the_daemons_defaults() -> None:
    """The chart does not write a value that equals its own default."""
    chart = yaml.safe_load((helm.CHARTS / "antrea/values.yaml").read_text())
    for row in values.settings(chart, generate.FILES, ()):
        for file, name in row["keys"].items():
            key = configkeys.keys(generate.FILES[file][0])[name]
            assert key.effective(row["default"]) == key.default, row["value"]


def test_every_overlay_and_component_has_values() -> None:
    found = {
        f"{kind}/{name}" for kind in ("overlays", "components") for name in os.listdir(generate.DEPLOY / kind)
    }
    assert found - set(VARIANTS) == {"components/bgp-speaker", "components/pod-ranges"}, "parts of overlays"


def test_a_default_of_the_manifests_replaces_that_of_the_values() -> None:
    text = "agent:\n  # why\n  resources: {requests: {cpu: 1}} # how\n"
    changed = values.with_defaults(text, {"agent.resources": {"limits": {"cpu": 2}}, "agent.other": 1})
    assert changed == "agent:\n  # why\n  resources: {limits: {cpu: 2}} # how\n"


@rendering
@pytest.mark.parametrize("variant", VARIANTS)
def test_helm_and_kustomize_render_the_same(variant: str, tmp_path: Path) -> None:
    base, own = (os.path.relpath(generate.DEPLOY / each, tmp_path.resolve()) for each in ("base", variant))
    parts = {"resources": [base], "components": [own]} if "components" in variant else {"resources": [own]}
    (tmp_path / "kustomization.yaml").write_text(yaml.safe_dump(parts))
    found, expected = rendered(VARIANTS[variant]), kustomized(tmp_path, crds=variant == "base")
    # Users write the settings of these components.
    configured = (
        "egress-aws",
        "nftables-owner",
        "node-ipam",
        "secondary-network",
        "startup-taint",
        "suricata",
    )
    if Path(variant).name in configured:
        del found["ConfigMap/antrea-config"], expected["ConfigMap/antrea-config"]
    assert essence(found) == essence(expected)


def marked(defaults: Any, *except_for: str) -> tuple[dict[str, Any], dict[str, str]]:
    """Values that all differ from their defaults; and but for switches, a mark that only each one has."""
    given: dict[str, Any] = {}
    marks = {}
    for number, (name, default) in enumerate(values.leaves(defaults), 7_000_000):
        if default is not None and name not in except_for:
            *path, key = name.split(".")
            section, text = given, f"m{number}"
            for part in path:
                section = section.setdefault(part, {})
            item = {"name": text} if "Volume" in key else text
            section[key] = {bool: not default, int: number, str: text, list: [item], dict: {"m": text}}[
                type(default)
            ]
            if not isinstance(default, bool):
                marks[name] = str(number)
    return given, marks


def unheeded(marks: dict[str, str], found: helm.Objects, config_map: str) -> list[str]:
    annotations = found[f"ConfigMap/{config_map}"]["metadata"].pop("annotations")
    idle, text = annotations["antrea.io/values-without-effect"].split(", "), json.dumps(found)
    return [name for name, mark in marks.items() if (mark in text) == (name in idle)]


@rendering
def test_every_value_arrives_or_is_said_to_have_no_effect() -> None:
    defaults = yaml.safe_load((helm.CHARTS / "antrea/values.yaml").read_text())
    elsewhere = ("image", "featureGates", "trafficEncapMode", "trafficEncryptionMode", "ovs.acceleration")
    given, marks = marked(defaults, *elsewhere)
    gates = (f"featureGates.{gate}=true" for gate in ("SecondaryNetwork", "BGPPolicy", "L7NetworkPolicy"))
    settings = ("trafficEncryptionMode=ipsec", "agent.extraConfig.protectNFTables=true", *gates)
    scraped = ("monitoring.podMonitor.scrapeAgentsUnverified=true", "agent.enablePrometheusMetrics=true")
    found = rendered(",".join((*settings, *scraped)), given)
    assert found["Secret/antrea-ipsec"]["data"]["psk"]
    assert unheeded(marks, found, "antrea-config") == ["ipsec.psk"], "which is nowhere in the clear"
    words = re.findall(r"host-lib-modules|SYS_MODULE|portmap|[\w.]*bandwidth", json.dumps(found))
    assert words == ["object.spec.bandwidth"], (
        "a webhook names the Egress field, and nothing names the plugin"
    )


@rendering
def test_the_same_holds_for_the_flow_aggregator() -> None:
    chart = helm.CHARTS / "flow-aggregator"
    template = ("template", "-n", "flow-aggregator", chart)
    expected = kustomized(generate.DEPLOY / "flow-aggregator")
    del expected["Namespace/flow-aggregator"]  # Helm keeps its release there
    assert essence(helm.objects(helm.run(*template))) == essence(expected)

    given, marks = marked(yaml.safe_load((chart / "values.yaml").read_text()), "mode")
    given["flowCollector"]["observationDomainID"] = marks["flowCollector.observationDomainID"]
    found = helm.objects(helm.run(*template, "--set=mode=Proxy", values=given))
    assert unheeded(marks, found, "flow-aggregator-configmap") == ["replicas"], "the autoscaler decides"
    with pytest.raises(helm.Refused, match="set mode=Proxy"):
        helm.run(*template, "--set=replicas=2")


@rendering
def test_values_for_antrea_1_15_give_files_that_the_daemons_read() -> None:
    gates = ["Egress", "EgressSeparateSubnet", "ServiceExternalIP", "NodeNetworkPolicy", "ExternalNode"]
    gates += ["AntreaProxy", "FlowExporter", "L7FlowExporter"]
    given = {
        "featureGates": dict.fromkeys(gates, True),
        "ovs": {"hwOffload": True},
        "antreaProxy": {"proxyAll": True},
        "kubeAPIServerOverride": "https://192.0.2.1:6443",
        "transportInterface": 'a"\nb: {{ c }}',
        "ipsec": {"psk": "changeme", "csrSigner": {"autoApprove": False}},
    }
    found = rendered(given=given)["ConfigMap/antrea-config"]
    agent, controller = (
        config.parse(found["data"][name], shape, name).value for name, (shape, _) in generate.FILES.items()
    )
    assert (agent.feature_gates, agent.antrea_proxy.proxy_all) == (dict.fromkeys(gates, True), True)
    assert agent.transport_interface == given["transportInterface"]
    assert set(controller.feature_gates) >= {"Egress", "ServiceExternalIP", "ExternalNode"}
    assert controller.kube_api_server_override == agent.kube_api_server_override == "https://192.0.2.1:6443"
    assert controller.ipsec_csr_signer.auto_approve is False
    assert found["metadata"]["annotations"]["antrea.io/values-without-effect"] == "ovs.hwOffload"


@rendering
@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ("antreaProxy.proxyall=true", "proxyall"),
        ("featureGates.Egres=true", "Egres"),
        ("defaultMTU=large", "defaultMTU"),
        ("trafficEncryptionMode=on", "write none, ipsec or wireGuard"),
        (f"{IPSEC},trafficEncapMode=noEncap", "set trafficEncapMode=encap"),
        (f"{IPSEC},ipsec.psk=changeme", "everybody knows"),
        (f"{IPSEC},ipsec.authenticationMode=cert", "featureGates.IPsecCertAuth=true"),
        ("nodeIPAM.enable=true", "nodeIPAM.clusterCIDRs"),
        ("hostNetworkMode=nftables", "NFTablesHostNetworkMode=true"),
        ("featureGates.Multicluster=true,multicluster.enableStretchedNetworkPolicy=true", "enableGateway"),
        (f"{GATEWAY},{IPSEC}", "trafficEncryptionMode=none"),
        (f"{GATEWAY},multicluster.trafficEncryptionMode=wireGuard,ovs.datapathType=netdev", "Type=system"),
        ("agentImage.repository=antrea/antrea-agent-ubuntu", "an image of upstream Antrea"),
        ("ovs.acceleration=afxdp", "needs ovs.datapathType=netdev"),
        ("ovs.datapathType=netdev,ovs.acceleration=dpdk", "segmentationOffload"),
        (f"{OFFLOAD},featureGates.TrafficControl=true", "TrafficControl=false"),
        (f"{AF_XDP},ovs.afxdpMaxPods=-1", "write 0 or more"),
    ],
)
def test_what_cannot_work_is_refused(settings: str, said: str) -> None:
    with pytest.raises(helm.Refused, match=said):
        rendered(settings)


@rendering
@pytest.mark.parametrize(
    ("settings", "memory"),
    [
        (OFFLOAD, "128Mi"),
        (AF_XDP, "548Mi"),
        (f"{AF_XDP},ovs.afxdpMaxPods=0", "212Mi"),
        (f"{AF_XDP},agent.antreaOVS.resources.requests.memory=1Gi", "1Gi"),
    ],
)
def test_afxdp_ports_raise_the_default_memory_request(settings: str, memory: str) -> None:
    (ovs,) = rendered(settings)["DaemonSet/antrea-ovs"]["spec"]["template"]["spec"]["containers"]
    assert ovs["resources"] == {"requests": {"cpu": "200m", "memory": memory}}


@rendering
def test_a_section_with_nothing_in_it_has_its_defaults() -> None:
    empty = {"agent": None, "cni": None, "nodeIPAM": None, "controller": {"antreaController": None}}
    assert rendered(given=empty) == rendered()
    words = ("template", "-n", "flow-aggregator", helm.CHARTS / "flow-aggregator")
    empty = dict.fromkeys(("flowCollector", "clickHouse", "flowStore", "autoscaling", "image"))
    assert helm.run(*words, values=empty) == helm.run(*words)

"""antrea-agent.conf: upstream's keys are known, mistakes are named."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest

from agent import config, registry
from agent.features.proxy.options import Options
from agent.net.model import TrafficMode, TunnelUse
from runtime.errors import ConfigurationError
from tests.agent.pipeline.nodes import NODE1

# Every key of upstream's antrea-agent.conf (Antrea v2.7), with a value of the right type.
UPSTREAM = """
featureGates: {AntreaPolicy: true, NFTablesHostNetworkMode: true}
cniSocket: /var/run/antrea/cni.sock
clientConnection: {kubeconfig: /k, acceptContentTypes: a, contentType: b, qps: 5, burst: 10}
antreaClientConnection: {kubeconfig: ""}
ovsBridge: br-int
ovsDatapathType: system
ovsRunDir: /var/run/openvswitch
hostGateway: antrea-gw0
trafficEncapMode: encap
podCIDRs: ""
noSNAT: false
snatFullyRandomPorts: false
tunnelType: geneve
tunnelPort: 0
tunnelCsum: false
defaultMTU: 0
hostProcPathPrefix: /host
serviceCIDR: 10.96.0.0/12
serviceCIDRv6: ""
trafficEncryptionMode: none
wireGuard: {port: 51820}
enableBridgingMode: false
disableTXChecksumOffload: false
apiPort: 10350
clusterPort: 10351
memberlist: {gossipVerifyOutgoing: true, gossipVerifyIncoming: true}
enablePrometheusMetrics: true
flowExporter: {enable: false, flowCollectorAddr: a, flowPollInterval: 5s, activeFlowExportTimeout: 5s,
               idleFlowExportTimeout: 15s, protocolFilter: [tcp]}
flowCollectorAddr: ""
flowPollInterval: ""
activeFlowExportTimeout: ""
idleFlowExportTimeout: ""
nodePortLocal: {enable: false, portRange: 61000-62000}
kubeAPIServerOverride: ""
dnsServerOverride: ""
fqdnCacheMinTTL: 0
tlsCipherSuites: ""
tlsMinVersion: ""
transportInterface: ""
transportInterfaceCIDRs: []
multicast: {enable: false, multicastInterfaces: [], igmpQueryVersions: [1, 2, 3], igmpQueryInterval: 125s}
antreaProxy: {enable: true, proxyAll: false, nodePortAddresses: [], skipServices: [],
              proxyLoadBalancerIPs: true, serviceProxyName: "", defaultLoadBalancerMode: nat,
              disableServiceHealthCheckServer: false, serviceHealthCheckServerBindAddress: "0.0.0.0:10256"}
egress: {exceptCIDRs: [], maxEgressIPsPerNode: 255, snatFullyRandomPorts: false,
         uniqueMACForSubInterfaces: true}
ipsec: {authenticationMode: psk}
multicluster: {enableGateway: false, namespace: "", enableStretchedNetworkPolicy: false,
               enablePodToPodConnectivity: false, trafficEncryptionMode: none, wireGuard: {port: 51821}}
nodeType: k8sNode
externalNode: {externalNodeNamespace: default, policyBypassRules: [{direction: ingress, port: 22}]}
auditLogging: {maxSize: 500, maxBackups: 3, maxAge: 28, compress: true}
secondaryNetwork: {ovsBridges: [{bridgeName: br1}]}
packetInRate: 5000
hostNetworkAcceleration: {enable: true}
hostNetworkMode: iptables
"""


def load(tmp_path: Path, text: str) -> config.Settings:
    path = tmp_path / "agent.conf"
    path.write_text(text)
    return registry.load(str(path))


def test_every_key_of_upstream_is_known(tmp_path: Path) -> None:
    settings = load(tmp_path, UPSTREAM)
    assert settings.config.client_connection.kubeconfig == "/k"
    (keys,) = settings.notes  # every gate has an effect
    assert "no effect" in keys
    assert "qps" in keys
    assert "multicast" not in keys
    assert "ovsBridge" not in keys
    assert "hostNetwork" not in keys


def test_an_empty_file_means_the_defaults(tmp_path: Path) -> None:
    settings = load(tmp_path, "")
    assert settings.notes == ()
    assert (settings.config.api_address, settings.config.api_port) == ("", 10350)
    assert settings.config.ovs_bridge == "br-int"
    assert (settings.config.egress.exceptions, settings.config.egress.most_ips) == ([], 255)
    assert settings.cni_socket == Path("/var/run/antrea/cni.sock")
    assert settings.token_file == Path("/var/run/antrea/apiserver/loopback-client-token")


def test_pod_cidrs(tmp_path: Path) -> None:
    settings = load(tmp_path, "podCIDRs: '10.10.0.0/16, fd00:10::/48,'")
    assert [str(network) for network in settings.pod_cidrs] == ["10.10.0.0/16", "fd00:10::/48"]


def test_egress(tmp_path: Path) -> None:
    settings = load(tmp_path, "egress: {exceptCIDRs: [10.1.2.3/8, 'fd00::/8'], maxEgressIPsPerNode: 3}")
    assert [str(network) for network in settings.config.egress.exceptions] == ["10.0.0.0/8", "fd00::/8"]
    assert settings.config.egress.most_ips == 3
    mapped = load(tmp_path, "egress: {exceptCIDRs: ['::ffff:10.0.0.0/104']}").config.egress.exceptions
    assert list(map(str, mapped)) == ["10.0.0.0/8"]
    assert load(tmp_path, "egress: {maxEgressIPsPerNode: 0}").config.egress.most_ips == 255


@pytest.mark.parametrize(
    ("text", "ports"),
    [
        ("", range(0)),
        ("nodePortLocal: {portRange: all}", range(0)),
        ("nodePortLocal: {enable: true}", range(61000, 62001)),
        ("nodePortLocal: {enable: true, portRange: 40000-40001}", range(40000, 40002)),
        ("nodePortLocal: {enable: true}\nfeatureGates: {NodePortLocal: false}", range(0)),
    ],
)
def test_node_port_local(tmp_path: Path, text: str, ports: range) -> None:
    settings = load(tmp_path, text)
    assert (settings.config.node_port_local.ports(settings.gates), settings.notes) == (ports, ())


@pytest.mark.parametrize(
    ("text", "on"),
    [
        ("", True),
        ("antreaProxy: {enable: true}", True),
        ("antreaProxy: {enable: false}", False),
        ("featureGates: {AntreaProxy: false}", False),
    ],
)
def test_services_are_balanced_unless_somebody_says_no(tmp_path: Path, text: str, on: bool) -> None:
    settings = load(tmp_path, text)
    assert settings.config.antrea_proxy.balances(settings.gates) is on


def test_what_the_proxy_is_told(tmp_path: Path) -> None:
    settings = load(
        tmp_path,
        "antreaProxy: {skipServices: [n/s, 10.96.0.9], proxyLoadBalancerIPs: false, serviceProxyName: mine,"
        " defaultLoadBalancerMode: dsr}\nfeatureGates: {LoadBalancerModeDSR: true}",
    )
    node = replace(NODE1, proxy=True, proxy_all=True, dsr=True)
    assert Options.of(settings, node) == Options(
        (4,),
        True,
        False,
        frozenset(("n/s", "10.96.0.9")),
        "mine",
        dsr=True,
        dsr_by_default=True,
        same_node=True,
    )
    assert Options.of(load(tmp_path, ""), replace(NODE1, proxy=True)) == Options(same_node=True)


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("externalNode: {policyBypassRules: [{prt: 22}]}", "unknown field `prt`"),
        ("podCIDRs: 10.10.0.0/16;10.20.0.0/16", "podCIDRs"),
        ("apiPort: many", "apiPort in"),
        ("apiPort: 70000", "apiPort in"),
        ("tunnelType: wire", "tunnelType in"),
        ("ovsDatapathType: netdev\ntunnelType: stt", "has geneve, vxlan and gre"),
        ("ovsAcceleration: dpdk", "write one of none, segmentationOffload, afxdp"),
        ("ovsAcceleration: afxdp", "does not work with the kernel datapath"),
        ("afxdpMaxPods: -1", "afxdpMaxPods in"),
        *(
            (f"ovsDatapathType: netdev\novsAcceleration: {mode}\n{other}", f"does not work with {name}")
            for mode, other, name in (
                ("afxdp", "nodeType: externalNode\nfeatureGates: {ExternalNode: true}", "nodeType"),
                ("segmentationOffload", "disableTXChecksumOffload: true", "disableTXChecksumOffload"),
                (
                    "segmentationOffload",
                    "featureGates: {TrafficControl: true}",
                    "the feature gate TrafficControl",
                ),
            )
        ),
        ("tlsMinVersion: TLS12", "tlsMinVersion in"),
        ("tlsCipherSuites: TLS_RSA_WITH_RC4_128_SHA", "tlsCipherSuites in"),
        ("ovsDatapathType: hardware", "ovsDatapathType in"),
        ("trafficEncapMode: tunnel", "write one of encap, noEncap, hybrid, networkPolicyOnly"),
        ("noSNAT: true", "only with trafficEncapMode noEncap"),
        ("noSNAT: true\ntrafficEncapMode: hybrid", "only with trafficEncapMode noEncap"),
        ("nodeType: externalNode", "featureGates.ExternalNode"),
        (
            "nodeType: externalNode\nfeatureGates: {ExternalNode: true}\ntrafficEncryptionMode: ipsec",
            "nothing of an external node is encrypted",
        ),
        ("apiAddress: localhost", "write an IP address"),
        ("newPodsWithoutController: open", "Wait or Start"),
        ("policyWaitTimeout: 0", "above 0"),
        ("egress: {exceptCIDRs: [10.0.0.0/8, 10.0.0.1]}", "Egress Except CIDR 10.0.0.1 is invalid"),
        ("egress: {exceptCIDRs: [10.0.0.0/33]}", "Egress Except CIDR 10.0.0.0/33 is invalid"),
        ("egress: {maxEgressIPsPerNode: 256}", "maxEgressIPsPerNode cannot be greater than 255"),
        ("egress: {maxEgressIPsPerNode: -1}", "write 0 or more"),
        *(
            (f"nodePortLocal: {{enable: true, portRange: {text}}}", "nodePortLocal.portRange in")
            for text in ("61000", "61000-61000", "62000-61000", "0-80", "61000-70000", "a-b", "1-2-3")
        ),
        ("antreaProxy: {defaultLoadBalancerMode: direct}", "write nat or dsr"),
        ("antreaProxy: {defaultLoadBalancerMode: dsr}", "it needs the feature gate LoadBalancerModeDSR"),
        (
            "antreaProxy: {defaultLoadBalancerMode: dsr}\nfeatureGates: {LoadBalancerModeDSR: true}\n"
            "trafficEncapMode: hybrid",
            "it needs trafficEncapMode encap",
        ),
        ("antreaProxy: {nodePortAddresses: [192.0.2.1]}", "write CIDRs"),
        ("apiPort: 1\napiPort: 2", "twice"),
        ("[", "not valid YAML"),
    ],
)
def test_a_mistake_is_named_with_key_and_file(tmp_path: Path, text: str, sentence: str) -> None:
    with pytest.raises(ConfigurationError) as raised:
        load(tmp_path, text)
    assert sentence in str(raised.value)
    assert str(tmp_path / "agent.conf") in str(raised.value)


@pytest.mark.parametrize(
    ("text", "mode"),
    [
        ("", TrafficMode.ENCAP),
        ("trafficEncapMode: NoEncap\nnoSNAT: true", TrafficMode.NO_ENCAP),
        ("trafficEncapMode: HYBRID", TrafficMode.HYBRID),
        ("trafficEncapMode: networkpolicyonly\nnoSNAT: true", TrafficMode.POLICY_ONLY),
    ],
)
def test_traffic_modes_whatever_their_case(tmp_path: Path, text: str, mode: TrafficMode) -> None:
    assert load(tmp_path, text).traffic_mode is mode


def test_the_environment_names_node_and_namespace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NODE_NAME", "n7")
    monkeypatch.setenv("POD_NAMESPACE", "antrea")
    settings = load(tmp_path, "")
    assert (settings.node_name, settings.namespace) == ("n7", "antrea")
    assert load(tmp_path, "nodeName: n8").node_name == "n8"


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("trafficEncryptionMode: tls", "write ipsec, wireGuard or none"),
        (
            "{trafficEncryptionMode: ipsec, trafficEncapMode: noEncap}",
            "with trafficEncapMode noEncap no tunnel",
        ),
        ("{enableIPSecTunnel: true, trafficEncapMode: networkPolicyOnly}", "be encrypted; write false"),
        ("{enableIPSecTunnel: true, trafficEncryptionMode: wireGuard}", "leave one of them out"),
        ("{trafficEncryptionMode: ipsec, tunnelPort: 7000}", "only the usual port"),
        ("{trafficEncryptionMode: ipsec, ipsec: {authenticationMode: cert}}", "gate IPsecCertAuth on"),
        ("{trafficEncryptionMode: ipsec, ipsec: {authenticationMode: eap}}", "write psk or cert"),
        ("{trafficEncryptionMode: wireGuard, tunnelType: stt}", "it cannot be encrypted"),
        (
            "{trafficEncryptionMode: wireGuard, trafficEncapMode: hybrid}",
            "with trafficEncapMode hybrid no tunnel",
        ),
        ("{trafficEncryptionMode: wireGuard, ovsDatapathType: netdev}", "only tunnels of the kernel"),
        ("{trafficEncryptionMode: wireGuard, wireGuard: {port: 65536}}", "a port is 1 to 65535"),
    ],
)
def test_what_cannot_be_encrypted_is_refused(tmp_path: Path, text: str, sentence: str) -> None:
    with pytest.raises(ConfigurationError, match=re.escape(sentence)):
        load(tmp_path, text)


@pytest.mark.parametrize("text", ["trafficEncryptionMode: IPsec", "enableIPSecTunnel: true"])
def test_ipsec(tmp_path: Path, text: str) -> None:
    settings = load(tmp_path, f"{text}\npodCIDRs: 10.10.0.0/16")
    assert (settings.encryption, settings.notes) == ("ipsec", ())


def test_wireguard(tmp_path: Path) -> None:
    settings = load(
        tmp_path, "{trafficEncryptionMode: wireGuard, wireGuard: {port: 51900}, podCIDRs: 10.10.0.0/16}"
    )
    assert (settings.encryption, settings.config.wire_guard.port, settings.notes) == ("wireguard", 51900, ())


def test_a_file_of_ones_own_cannot_turn_an_overlays_encryption_off(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("ANTREA_REQUIRE_ENCRYPTION", "wireGuard")
    with pytest.raises(ConfigurationError, match="write wireGuard, or use an overlay without encryption"):
        load(tmp_path, "")


def test_unknown_keys_and_gates_are_ignored_with_a_warning(tmp_path: Path) -> None:
    text = "{apiPort: 7, newSection: {a: 1}, antreaProxy: {prxyAll: true}, featureGates: {Egres: false}}"
    settings = load(tmp_path, text)
    assert settings.config.api_port == 7
    assert settings.gates.enabled("Egress")
    section, key, gate = settings.notes
    assert "'newSection', which is not known and is ignored" in section
    assert re.search(r"'antreaProxy.prxyAll'.*did you mean antreaProxy.proxyAll\?", key)
    assert re.search(r"'Egres'.*is ignored.*did you mean Egress\?", gate)


def test_host_network_mode(tmp_path: Path) -> None:
    for text in ("iptables", "NFTables\nfeatureGates: {NFTablesHostNetworkMode: true}"):
        assert load(tmp_path, f"hostNetworkMode: {text}").notes == ()
    for mode, remedy in (
        ("ebpf", "write iptables or nftables"),
        ("nftables", "gate NFTablesHostNetworkMode"),
    ):
        with pytest.raises(ConfigurationError, match=remedy):
            load(tmp_path, f"hostNetworkMode: {mode}")


@pytest.mark.parametrize("mode", TrafficMode)
def test_host_network_acceleration_is_the_default_in_routed_modes(tmp_path: Path, mode: TrafficMode) -> None:
    text, is_enabled = f"trafficEncapMode: {mode.value}\n", registry.HostNetworkAcceleration.is_enabled
    assert is_enabled(load(tmp_path, text)) == (mode.value in ("noEncap", "hybrid"))
    assert not is_enabled(load(tmp_path, text + "hostNetworkAcceleration: {enable: false}"))


@pytest.mark.parametrize(
    ("mode", "text", "use"),
    [
        ("hybrid", "featureGates: {Egress: false}", TunnelUse.PODS),
        ("noEncap", "", TunnelUse.EGRESS),
        ("noEncap", "featureGates: {Egress: false}", TunnelUse.NONE),
        (
            "noEncap",
            "featureGates: {AntreaIPAM: true}\nnoSNAT: true\nenableBridgingMode: true",
            TunnelUse.NONE,
        ),
        ("networkPolicyOnly", "", TunnelUse.NONE),
    ],
)
def test_tunnel_port_follows_mode_and_features(tmp_path: Path, mode: str, text: str, use: TunnelUse) -> None:
    assert load(tmp_path, f"trafficEncapMode: {mode}\n{text}").tunnel_use is use

"""Upstream's configuration files mean the same to the daemons and to antctl."""

from __future__ import annotations

import functools
import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from agent import config as agent
from agent.config.multicluster import Multicluster
from agent.config.nodeportlocal import NodePortLocal
from agent.net.traffic import TrafficMode
from aggregator import config as aggregator
from antctl.install import plan
from antctl.install.settings import FILES, Settings
from antctl.kube.client import CONFIG
from controller import config as controller
from multicluster import config as multicluster
from runtime import configkeys, yamlediting, yamltext, yamlwriting
from runtime.config import Section
from runtime.durations import duration
from runtime.errors import ConfigurationError
from runtime.features import GATES

DATA = Path(__file__).parents[1] / "data" / "config"
STOCK = yamltext.single((DATA / "stock.yaml").read_text())
ZERO_VALUES = yamltext.single((DATA / "zero-values.yaml").read_text())
AGENT, CONTROLLER, AGGREGATOR, MULTICLUSTER = ZERO_VALUES
CONFLIST = "antrea-cni.conflist"
KEYS = {
    AGENT: configkeys.keys(agent.AgentConfig),
    CONTROLLER: configkeys.keys(controller.ControllerConfig),
    AGGREGATOR: configkeys.keys(aggregator.AggregatorConfig),
    MULTICLUSTER: configkeys.keys(multicluster.MultiClusterConfig),
}
# The keys and sections of antrea-py and of Antrea 1.x. The feature gates have their own test.
OTHER_KEYS = {
    AGENT: """
        acceptPodTraffic allowTunnelPacketsFromPods antreaNamespace apiAddress cniDataDir controllerAddress
        controllerHeartbeatTimeout flowExporter.domainNames flowExporter.maxCountedConnections
        ipsec.udpEncapsulation memberlist.gossipFailureTimeout multicluster.gatewayFailureTimeout
        namespaceLimits newPodsWithoutController nodeName packetCapture policyWaitTimeout protectNFTables
        runDir secondaryNetwork.namespaceIsolation secondaryNetwork.pciDevicesDir
        secondaryNetwork.podResourcesSocket tunnelName afxdpMaxPods ovsAcceleration
        enableIPSecTunnel L7FlowExporter multicastInterfaces multicluster.enable nplPortRange featureGates
    """,
    CONTROLLER: """
        apiAddress egressAWS leaderElection maxConnections maxConnectionsPerAddress namespaceLimits runDir
        waitForOtherNodes removeStartupTaint legacyCRDMirroring featureGates
    """,
    AGGREGATOR: """
        certificateDir clientConnection correlationTimeout flowStore flowStreamService.requireAuthentication
        listen maxFlows runDir
    """,
    MULTICLUSTER: "allowedPeerCIDRs kind leaderElection",
}

Load = Callable[[str, str], Section]


@pytest.fixture
def load(tmp_path: Path) -> Load:
    """Return a function that loads a file's text as its daemon does."""

    def load(name: str, text: str) -> Section:
        if name == MULTICLUSTER:
            (tmp_path / name).write_text(text)
            return multicluster.load(str(tmp_path / name), "member").config
        if name == AGGREGATOR:
            return aggregator.parse(text, name)
        return (agent if name == AGENT else controller).parse(text, name).config

    return load


def file_with(key: str, value: Any) -> str:
    return json.dumps(functools.reduce(lambda inner, name: {name: inner}, reversed(key.split(".")), value))


def value_of(key: str, section: Section) -> Any:
    return functools.reduce(dict.__getitem__, key.split("."), msgspec.to_builtins(section))


@pytest.mark.parametrize("name", KEYS)
def test_every_key_is_in_the_table_or_is_not_upstreams(name: str) -> None:
    other = set(OTHER_KEYS[name].split())
    assert {key for key in KEYS[name] if not {key, key.partition(".")[0]} & other} == set(ZERO_VALUES[name])


@pytest.mark.parametrize(("name", "key"), [(name, key) for name, rows in ZERO_VALUES.items() for key in rows])
def test_absent_null_and_zero_mean_what_they_mean_upstream(load: Load, name: str, key: str) -> None:
    (default, meaning), schema, absent = ZERO_VALUES[name][key], KEYS[name][key], load(name, "")
    assert schema.default == default
    assert load(name, file_with(key, None)) == absent
    value = value_of(key, load(name, file_with(key, schema.kind())))
    # Some fields stay empty to show that the default applies.
    assert (default if value == value_of(key, absent) else value) == meaning


@pytest.mark.parametrize("component", FILES)
def test_antctl_reads_zero_values_as_the_daemon_does(component: str) -> None:
    name, settings = FILES[component], Settings({})
    for key, (_, meaning) in ZERO_VALUES[name].items():
        settings.set(f"{component}.{key}", KEYS[name][key].kind())
        assert settings.effective(key, component) == ("/host" if key == "hostProcPathPrefix" else meaning), (
            key
        )
    assert (settings.encryption, settings.chained, settings.userspace) == ("none", False, False)
    settings.validate()


@pytest.mark.parametrize("name", KEYS)
@pytest.mark.parametrize("empty", [None, {}])
def test_empty_section_has_its_defaults(load: Load, name: str, empty: Any) -> None:
    for section in {key.rpartition(".")[0] for key in ZERO_VALUES[name]} - {""}:
        assert load(name, file_with(section, empty)) == load(name, ""), section


@pytest.mark.parametrize("name", KEYS)
def test_stock_file_has_the_defaults(load: Load, name: str) -> None:
    stock, absent = load(name, yamlwriting.dump(STOCK[name])), load(name, "")
    changed = {
        key for key, (default, _) in ZERO_VALUES[name].items()
        if value_of(key, stock) not in (default, value_of(key, absent))
    }  # fmt: skip
    assert changed == {AGENT: {"flowExporter.flowCollectorAddr"}, MULTICLUSTER: {"apiVersion"}}.get(
        name, set()
    )


def test_antctl_installs_the_stock_config_map_unchanged() -> None:
    data = {name: yamlwriting.dump(STOCK[name]) for name in FILES.values()}
    data[CONFLIST] = json.dumps(STOCK[CONFLIST])
    settings = Settings(data)
    assert plan.build("image", settings, {}, flows=False)[CONFIG]["data"] == data
    assert settings.warnings() == []


@pytest.mark.parametrize(
    "gates", ["{}", "{AllAlpha: true, BGPPolicy: null}", "{AllBeta: null, Egress: 'on'}", "{Egress: }"]
)
def test_antctl_reads_feature_gates_as_the_agent_does(gates: str) -> None:
    text = f"featureGates: {gates}"
    settings, daemon = Settings({AGENT: text}), agent.parse(text, AGENT).gates
    for name in (name for name, gate in GATES.items() if "A" in gate.components):
        assert settings.effective(f"featureGates.{name}") is daemon.enabled(name), name


def test_feature_gate_without_a_value_is_off() -> None:
    assert not agent.parse("featureGates:\n  Egress:\n", AGENT).gates.enabled("Egress")


@pytest.mark.parametrize("gate", ["Egress:", "AntreaPolicy: null", "AllBeta: ~"])
def test_feature_gate_without_a_value_causes_a_warning_in_both_daemons_and_in_antctl(gate: str) -> None:
    text = f"featureGates:\n  {gate}\n  Traceflow: false\n"
    files = [AGENT, "antrea-controller.conf"]
    warnings = [each for each in Settings(dict.fromkeys(files, text)).warnings() if "has no value" in each]
    assert [each.partition(" has no value")[0] for each in warnings] == [
        f"featureGates.{gate.partition(':')[0]} in {name}" for name in files
    ]


def test_gate_that_was_locked_later_stays_on_with_a_warning() -> None:
    settings = agent.parse("featureGates: {TopologyAwareHints: false}", AGENT)
    assert settings.gates.enabled("TopologyAwareHints")
    assert "TopologyAwareHints in antrea-agent.conf cannot be false and is ignored" in settings.notes[0]


def test_rewritten_file_keeps_text_that_looks_like_another_type() -> None:
    settings = Settings({AGENT: "{transportInterface: 1.10, antreaProxy: {serviceProxyName: no}}"})
    settings.assign("tunnelType=vxlan")
    value = agent.parse(settings.data()[AGENT], AGENT).config
    assert (value.transport_interface, value.antrea_proxy.service_proxy_name) == ("1.10", "no")


@pytest.mark.parametrize("text", ["apiPort: false", "apiPort: ''", "ovsBridge: []", "policyWaitTimeout: 0"])
def test_zero_of_another_type_or_for_an_own_key_is_not_the_default(text: str) -> None:
    with pytest.raises(ConfigurationError, match=text.partition(":")[0]):
        agent.parse(text, AGENT)


def test_load_balancer_mode_ignores_case() -> None:
    text = "{antreaProxy: {defaultLoadBalancerMode: DSR}, featureGates: {LoadBalancerModeDSR: true}}"
    assert agent.parse(text, AGENT).config.antrea_proxy.default_load_balancer_mode == "dsr"


@pytest.mark.parametrize(("protocols", "exports"), [("null", True), ("[TCP]", True), ("[]", False)])
def test_empty_protocol_filter_exports_nothing(protocols: str, exports: bool) -> None:
    text = (
        f"featureGates: {{FlowExporter: true}}\nflowExporter: {{enable: true, protocolFilter: {protocols}}}"
    )
    settings = agent.parse(text, AGENT)
    assert (settings.config.flow_exporter.enable, not settings.notes) == (exports, exports)


@pytest.mark.parametrize(
    ("node_type", "given", "served"),
    [
        ("k8sNode", "null", True),
        ("k8sNode", "false", False),
        ("externalNode", "null", False),
        ("externalNode", "true", True),
    ],
)
def test_default_of_metrics_depends_on_the_node_type(node_type: str, given: str, served: bool) -> None:
    text = f"nodeType: {node_type}\nenablePrometheusMetrics: {given}\nfeatureGates: {{ExternalNode: true}}"
    assert agent.parse(text, AGENT).config.metrics is served


def test_empty_host_prefix_is_the_default_where_that_is_mounted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent, "HOST_PREFIX", str(tmp_path))
    (path := tmp_path / AGENT).write_text("hostProcPathPrefix: ''")
    assert agent.load(str(path)).config.host_proc_path_prefix == ""
    (tmp_path / "proc").mkdir()
    assert agent.load(str(path)).config.host_proc_path_prefix == str(tmp_path)


def test_zero_values_select_defaults_in_sections_that_a_program_builds() -> None:
    built = aggregator.AggregatorConfig(mode="", api_server=aggregator.APIServer(api_port=0))
    assert aggregator.checked(built, AGGREGATOR) == aggregator.AggregatorConfig()

    settings = agent.parse("featureGates: {Multicluster: true}", AGENT)
    ports = NodePortLocal(enable=True, port_range="")
    gateway = Multicluster(enable_gateway=True, traffic_encryption_mode="")
    for section in (ports, gateway):
        section.check(AGENT, settings.gates, TrafficMode.ENCAP)
    assert ports.ports(settings.gates) == range(61000, 62001)
    assert not gateway.encrypted


def test_settings_of_a_sink_are_checked_only_if_it_is_enabled() -> None:
    assert not aggregator.parse("clickHouse: {commitInterval: 0}", AGGREGATOR).click_house.enable
    with pytest.raises(ConfigurationError, match="at least 1s"):
        aggregator.parse("clickHouse: {commitInterval: 0, enable: true}", AGGREGATOR)


@pytest.mark.parametrize(
    "key",
    [
        "clickHouse.commitInterval",
        "flowCollector.recordFormat",
        "flowCollector.templateRefreshTimeout",
        "flowCollector.tls.minVersion",
        "flowLogger.recordFormat",
        "s3Uploader.recordFormat",
        "s3Uploader.uploadInterval",
    ],
)
def test_changed_setting_of_a_disabled_sink_is_checked(key: str) -> None:
    text = yamlediting.with_value("maxFlows: 9\n", key.split("."), "invalid")
    assert aggregator.parse(text, AGGREGATOR, changed={"maxFlows"}).max_flows == 9
    with pytest.raises(ConfigurationError, match=key):
        aggregator.parse(text, AGGREGATOR, changed={key})


@pytest.mark.parametrize(
    ("text", "seconds"), [("0", 0), (".5m", 30), ("1.m", 60), ("+1h2s", 3602), ("2000000\u03bcs", 2)]
)
def test_durations_have_gos_syntax(text: str, seconds: float) -> None:
    assert duration(text) == pytest.approx(seconds)


@pytest.mark.parametrize("text", ["", "5", ".s", "5S", "1d", "-5s", "1m+5s", "\u0665s"])
def test_invalid_or_negative_duration_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="not of the form"):
        duration(text)

"""flowExporter.*, and the keys of Antrea 1.x."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.config.flowexport import split_address
from agent.features.flowexport.targets import configured, observation_domain
from runtime.errors import ConfigurationError
from tests.agent.test_config import load

GATE = "featureGates: {FlowExporter: true}\n"


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        ("", ("flow-aggregator/flow-aggregator", 4739, "tls")),
        ("ns/name::grpc", ("ns/name", 14739, "grpc")),
        ("[fd00::1]:99:udp", ("fd00::1", 99, "udp")),
        ("collector.test:99", ("collector.test", 99, "tls")),
    ],
)
def test_addresses(text: str, parts: tuple[str, int, str]) -> None:
    assert split_address(text) == parts


def test_old_keys_count_where_the_section_is_silent(tmp_path: Path) -> None:
    old = "flowCollectorAddr: a:1:tcp\nidleFlowExportTimeout: 1m\nactiveFlowExportTimeout: 9s\n"
    section = load(tmp_path, GATE + old + "flowExporter: {activeFlowExportTimeout: 7s}").config.flow_exporter
    target = configured(section)
    assert (section.enable, section.poll, target.host, target.active, target.idle) == (True, 5, "a", 7, 60)
    assert not load(tmp_path, GATE + old + "flowExporter: {enable: false}").config.flow_exporter.enable


@pytest.mark.parametrize(
    "line",
    [
        "flowCollectorAddr: a:99999",
        "flowCollectorAddr: a:1:http",
        "flowPollInterval: 10ms",
        "idleFlowExportTimeout: soon",
        "protocolFilter: [icmp]",
    ],
)
def test_wrong_values_are_named_and_the_agent_starts(tmp_path: Path, line: str) -> None:
    settings, key = load(tmp_path, f"{GATE}flowExporter:\n  enable: true\n  {line}"), line.partition(":")[0]
    assert settings.notes[-1].startswith(f"flowExporter.{key} ")
    section = settings.config.flow_exporter
    assert (section.enable, section.poll, section.idle) == (key != "flowCollectorAddr", 5, 15)


def test_counted_connections_have_a_limit(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=r"maxCountedConnections .* write"):
        load(tmp_path, GATE + "flowExporter: {maxCountedConnections: -1}")


@pytest.mark.parametrize("text", ["flowExporter: {enable: true}", "featureGates: {L7FlowExporter: true}"])
def test_a_missing_gate_is_named(tmp_path: Path, text: str) -> None:
    assert "needs the feature gate FlowExporter" in load(tmp_path, text).notes[-1]


def test_udp_gets_a_warning(tmp_path: Path) -> None:
    settings = load(tmp_path, GATE + "flowExporter: {enable: true, flowCollectorAddr: 'a:1:udp'}")
    assert "lost without an error" in settings.notes[-1]
    assert settings.config.flow_exporter.enable


def test_the_observation_domain_is_fnv_1() -> None:
    assert observation_domain("foobar") == 0x31F0B262


@pytest.mark.parametrize(("protocol", "warned"), [("grpc", False), ("tls", True)])
def test_domain_names_need_grpc(tmp_path: Path, protocol: str, warned: bool) -> None:
    section = f"flowExporter: {{enable: true, domainNames: true, flowCollectorAddr: 'a:1:{protocol}'}}"
    assert any("gets no domain names" in each for each in load(tmp_path, GATE + section).notes) == warned

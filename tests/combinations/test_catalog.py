"""The catalog is complete, its refusals are real, and the manual agrees with it."""

from __future__ import annotations

import json
from ipaddress import ip_address
from itertools import combinations
from unittest.mock import AsyncMock, Mock

import pytest

from agent import config
from agent.core.cni.errors import CNIError
from agent.features.antreaipam import pods
from agent.features.proxy.options import Options
from agent.registry import FEATURES
from runtime.errors import ConfigurationError
from runtime.features import GATES, REMOVED
from tests.agent.proxy.world import World
from tests.combinations import checks, page
from tests.combinations.catalog import (
    CATALOG,
    CHOICES,
    IN_CI,
    Configuration,
    agent_settings,
    are_alternatives,
    is_covered,
    is_refused,
)

IPV6 = ip_address("fd00::1")
IPV6_NODE = Mock(ipv4=False, gateway_ips=[IPV6], transport_ips=[IPV6])


def parse(*choices: str) -> config.Settings:
    """Validate the settings as the agent and ``antctl install`` do."""
    return config.parse(json.dumps(agent_settings(*choices)), "antrea-agent.conf")


def refused_by(kind: str) -> pytest.MarkDecorator:
    rows = [(r.feature, other, r.message) for r in CATALOG.refusals if r.by == kind for other in r.others]
    return pytest.mark.parametrize(("feature", "other", "message"), rows)


def test_every_pair_is_either_covered_or_refused() -> None:
    pairs = [pair for pair in combinations(CHOICES, 2) if not are_alternatives(*pair)]
    assert [pair for pair in pairs if is_covered(*pair) == is_refused(*pair)] == []


def test_labs_in_ci_have_every_mode_family_and_optional_feature() -> None:
    in_ci = {name for each in CATALOG.configurations if str(each) in IN_CI for name in each.named}
    assert in_ci == {name for each in CATALOG.configurations for name in each.named}


def test_every_gate_has_either_a_feature_or_a_reason() -> None:
    used = {gate for feature in CATALOG.features.values() for gate in feature.gates}
    others = [gate for gates in CATALOG.other_gates.values() for gate in gates]
    assert sorted([*used, *others]) == sorted([*GATES, *REMOVED]), "add the gate to catalog.yaml"


def test_every_feature_has_a_check() -> None:
    assert [name for name in CATALOG.features if not hasattr(checks, name)] == []


def test_manual_agrees_with_the_catalog() -> None:
    assert page.PAGE.read_text() == page.generated(), "run `make generate`"


@pytest.mark.parametrize("configuration", CATALOG.configurations, ids=str)
def test_configuration_is_valid(configuration: Configuration) -> None:
    assert parse(*configuration.choices).notes == ()


@refused_by("validation")
def test_validation_rejects_the_pair_but_neither_half(feature: str, other: str, message: str) -> None:
    parse(feature)
    parse(other)
    with pytest.raises(ConfigurationError, match=message):
        parse(feature, other)


@refused_by("start")
def test_feature_does_not_start_on_an_ipv6_node(feature: str, other: str, message: str) -> None:
    assert other == "ipv6"
    (kind,) = (each for each in FEATURES if each.__name__.lower() == feature)
    assert kind.is_enabled(parse(feature))
    with pytest.raises(ConfigurationError, match=message):
        kind(Mock(node=IPV6_NODE))


@refused_by("condition")
def test_a_lab_checks_the_condition(feature: str, other: str, message: str) -> None:
    assert feature == "egress", "run.py reads only the conditions of Egresses"
    assert any(other in each.named for each in CATALOG.configurations)


@refused_by("warning")
async def test_ipv6_service_causes_one_warning(
    feature: str, other: str, message: str, caplog: pytest.LogCaptureFixture
) -> None:
    assert other == "ipv6"
    world = World(Options.of(parse(feature), IPV6_NODE))
    await world.begin()
    for external in ("2001:db8::1", "2001:db8::2"):
        await world.service("web", clusterIPs=["fd00:96::1"], externalIPs=[external])
        await world.proxy.reconcile()
    assert caplog.text.count(message) == 1


@refused_by("event")
async def test_pod_of_an_ipv6_pool_gets_no_network(
    feature: str, other: str, message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert other == "ipv6"
    pod = {"metadata": {"name": "web", "annotations": CATALOG.features[feature].pod_annotations}}
    monkeypatch.setattr(pods, "by_name", AsyncMock(return_value=pod))
    allocator = Mock(allocate_per_family=AsyncMock(return_value=[(IPV6 + 1, 64, IPV6, 0)]))
    with pytest.raises(CNIError, match=message):
        await pods.PoolPods(Mock(), allocator, Mock()).allocate(Mock())

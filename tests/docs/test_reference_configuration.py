"""The configuration reference has every key, with a description and the default that the daemon uses."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

import msgspec
import pytest
from msgspec.inspect import ListType, StructType, Type, type_info

from agent.config import AgentConfig
from aggregator.config import AggregatorConfig
from controller.config import ControllerConfig
from deploy.helm.values import leaves
from multicluster.config import MultiClusterConfig
from runtime.periods import PERIODS
from tests.docs.pages import DOCS

SHAPES = {
    "antrea-agent": AgentConfig,
    "antrea-controller": ControllerConfig,
    "flow-aggregator": AggregatorConfig,
    "antrea-mc-controller": MultiClusterConfig,
}


def entries(daemon: str) -> dict[str, str]:
    text = (DOCS / f"reference/configuration/{daemon}.md").read_text()
    return dict(re.findall(r"(?ms)^###? (\S+)\n\n(.*?)\n*(?=^#|\Z)", text))


def decoded_keys(kind: Type, prefix: str = "") -> Iterator[str]:
    if isinstance(kind, ListType):
        yield from decoded_keys(kind.item_type, prefix + "[]")
    elif isinstance(kind, StructType):
        for field in kind.fields:
            yield (path := f"{prefix}.{field.encode_name}".lstrip("."))
            yield from decoded_keys(field.type, path)


@pytest.mark.parametrize("daemon", SHAPES)
def test_every_key_that_the_decoder_accepts_is_described(daemon: str) -> None:
    shown = entries(daemon)
    for path in decoded_keys(type_info(SHAPES[daemon])):
        assert len(re.sub(r"(Type|Helm value): .*", "", shown[path]).split()) >= 3, path


@pytest.mark.parametrize("daemon", SHAPES)
def test_defaults_are_those_of_an_empty_file(daemon: str) -> None:
    shown = entries(daemon)
    for path, value in leaves(msgspec.to_builtins(SHAPES[daemon]())):
        if value not in (None, "", {}):
            assert f"Default: `{json.dumps(value)}`." in shown[path], path


def test_failure_detection_periods_have_their_ranges() -> None:
    shown = entries("antrea-agent") | entries("antrea-controller")
    for key, period in PERIODS.items():
        assert f"from `{period.default}` to `{period.longest}`" in shown[key]


@pytest.mark.parametrize(
    ("daemon", "key", "expected"),
    [
        ("antrea-agent", "flowExporter.flowPollInterval", 'Type: string. Default: `"5s"`.\n'),
        ("antrea-agent", "enablePrometheusMetrics", "Type: boolean. Default: `true`.\n"),
        ("antrea-agent", "clientConnection.qps", "**No effect.**"),
        ("antrea-agent", "secondaryNetwork.ovsBridges[].physicalInterfaces", "list of strings"),
        ("antrea-agent", "protectNFTables", "Helm value: `agent.extraConfig.protectNFTables`"),
        ("antrea-controller", "nodeIPAM.enableNodeIPAM", "Helm value: `nodeIPAM.enable`"),
        ("flow-aggregator", "mode", "requires a restart"),
        ("antrea-mc-controller", "leaderElection.leaseDuration", 'Default: `"3s"`'),
    ],
)
def test_an_entry(daemon: str, key: str, expected: str) -> None:
    assert expected in entries(daemon)[key]

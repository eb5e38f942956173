"""flow-aggregator.conf."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from aggregator import config
from runtime.errors import ConfigurationError

ROOT = Path(__file__).parents[2]


def load(directory: Path, text: str) -> config.AggregatorConfig:
    (directory / "conf").write_text(text)
    return config.load(str(directory / "conf"))


def test_empty_values_are_the_defaults_as_in_upstreams_files(tmp_path: Path) -> None:
    text = "{mode: '', aggregatorTransportProtocol: TLS, apiServer: {apiPort: 0}, flowLogger: {path: ''}}"
    assert load(tmp_path, text) == config.AggregatorConfig()


def test_the_manuals_examples_load_and_its_reference_has_the_defaults(tmp_path: Path) -> None:
    page = (ROOT / "docs" / "flow-aggregator.md").read_text()
    blocks = re.findall(r"```yaml\n(# flow-aggregator.conf.*?)```", page, re.DOTALL)
    assert [load(tmp_path, block) for block in blocks][-1] == config.AggregatorConfig()


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ("mode: proxy", "write Aggregate or Proxy"),
        ("{mode: Proxy, clickHouse: {enable: true}}", "need the mode Aggregate"),
        ("activeFlowRecordTimeout: soon", "activeFlowRecordTimeout .* write a duration"),
        ("flowCollector: {enable: true}", r"flowCollector.address .* write host\[:port\]"),
        ("flowCollector: {enable: true, address: 'a:1:udp', tls: {enable: true}}", "needs tcp"),
        ("flowCollector: {enable: true, address: a, maxIPFIXMsgSize: 100}", "write 512 to 65535"),
        ("s3Uploader: {enable: true}", "name a bucket"),
        ("clickhouse: {}", "did you mean clickHouse"),
    ],
)
def test_mistakes_are_named(text: str, told: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=told):
        load(tmp_path, text)

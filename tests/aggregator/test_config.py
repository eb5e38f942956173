"""flow-aggregator.conf."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from aggregator import config
from aggregator.reloading import ConfigFile
from runtime.errors import ConfigurationError

ROOT = Path(__file__).parents[2]


def load(directory: Path, text: str) -> config.AggregatorConfig:
    (directory / "conf").write_text(text)
    return config.load(str(directory / "conf"))


def test_empty_values_are_the_defaults_as_in_upstreams_files(tmp_path: Path) -> None:
    text = "{mode: '', aggregatorTransportProtocol: TLS, apiServer: {apiPort: 0}, flowLogger: {path: ''}}"
    assert load(tmp_path, text) == config.AggregatorConfig()


def test_the_manuals_examples_load(tmp_path: Path) -> None:
    page = (ROOT / "docs" / "tasks/flow-aggregator.md").read_text()
    blocks = re.findall(r"```yaml\n(# flow-aggregator.conf.*?)```", page, re.DOTALL)
    assert [load(tmp_path, block) for block in blocks][0].flow_collector.tls.enable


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
    ],
)
def test_mistakes_are_named(text: str, told: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match=told):
        load(tmp_path, text)


def test_a_sink_outlasts_a_file_that_is_half_written_wrong_or_gone(tmp_path: Path) -> None:
    half, rest = "maxFlows: 5\n", "clickHouse:\n  enable: true\n"
    path, running = tmp_path / "conf", load(tmp_path, half + rest)
    file = ConfigFile(str(path), running)
    for text, looks in (half, 1), ("", 2), (rest + "  databaseURL: db:9000", 2), ("{", 2), ("\0" * 9, 2):
        path.write_text(text)
        assert [file.look() for _ in range(looks)][-1] == running, text
    path.unlink()
    assert file.look() == running
    path.write_text(half, "utf-16")
    assert [file.look().click_house.enable for _ in range(2)] == [True, False]


def test_an_unknown_key_is_ignored_with_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    assert load(tmp_path, "clickhouse: {enable: true}") == config.AggregatorConfig()
    assert "did you mean clickHouse" in caplog.text


@pytest.mark.parametrize(
    ("section", "warns"),
    [
        ("{enable: true, address: 'a:4739:udp'}", True),
        ("{enable: true, address: '[fd00::1]:udp'}", True),
        ("{enable: true, address: udp}", False),
        ("{enable: false, address: 'a:4739:udp'}", False),
    ],
)
def test_a_collector_over_udp_causes_a_warning(
    section: str, warns: bool, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    load(tmp_path, f"flowCollector: {section}")
    assert ("lost without an error" in caplog.text) is warns

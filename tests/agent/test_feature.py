"""A feature is one class: nothing else in the agent has to know it."""

from __future__ import annotations

import sys

import pytest
import yaml

from tests.agent.test_process import PATIENCE, Node, node  # noqa: F401
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab


def flows(node: Node) -> str:  # noqa: F811
    return node.ovs.ofctl("dump-flows", node.ovs.bridge("br-int"))


def test_feature_adds_flows_api_and_metrics_and_cleans_up_when_disabled(node: Node) -> None:  # noqa: F811
    node.command = [sys.executable, "-m", "tests.agent.greeting"]
    settings = yaml.safe_load(node.config.read_text())
    node.config.write_text(yaml.safe_dump({**settings, "featureGates": {"NFTablesHostNetworkMode": True}}))
    log = node.start()
    assert "no effect" not in log
    assert "priority=7 " in flows(node)
    assert node.get("greeting?name=pod") == '"hello pod"\n'
    assert "greetings 0.0" in node.get("metrics")
    assert node.stop() == 0

    left = node.run_dir / "greeting"
    left.touch()
    node.config.write_text(yaml.safe_dump(settings))
    node.start()
    wait_until(lambda: not left.exists(), timeout=PATIENCE)
    metrics = node.get("metrics")
    assert "greetings" not in metrics
    for name in ("conntrack_max_connection_count", "ovs_flow_ops_count", "ovs_meter_packet_dropped_count"):
        assert f"\nantrea_agent_{name}" in metrics, "upstream exports it with the default feature gates"

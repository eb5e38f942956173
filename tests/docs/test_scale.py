"""The tables of docs/operations/scale.md agree with the code and the manifests."""

from __future__ import annotations

import pytest
import yaml

from agent.core.policies import heartbeat, report
from agent.features.statistics.feature import PERIOD
from apiserver.agentwatch import BEAT
from runtime.clustersize import period_factor
from tests.docs.pages import DOCS, ROOT

PAGE = (DOCS / "operations/scale.md").read_text()


@pytest.mark.parametrize("nodes", [999, 1000, 5000])
def test_the_periods_are_those_of_the_code(nodes: int) -> None:
    periods = [period * period_factor(nodes) for period in (BEAT, heartbeat.SILENCE, PERIOD)]
    cells = " | ".join(f"{seconds:g}" for seconds in (*periods, report.longest_delay(nodes)))
    assert f"| {nodes:,} | {cells} |" in PAGE


@pytest.mark.parametrize("name", ["agent", "controller"])
def test_the_manifests_request_the_first_column_of_the_sizing_table(name: str) -> None:
    workload = yaml.safe_load((ROOT / "deploy" / "base" / f"{name}.yaml").read_text())
    for container in workload["spec"]["template"]["spec"]["containers"]:
        requests = container["resources"]["requests"]
        assert f"| {container['name']} | {requests['cpu']}, {requests['memory']} |" in PAGE

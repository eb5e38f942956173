"""The line Connectivity of antctl status is OK only if every Node has been probed."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import msgspec
import pytest

from antctl.health import connectivity
from antctl.health.components import Component
from apis.antrea.connectivity import ANNOTATION, NodePath, Report, State


def report(peer: str, state: State = State.REACHABLE, version: str = "v1") -> Report:
    return Report(version, (4,), (NodePath(peer, 4, state),))


def status(*reports: object, age: int = 0) -> Component:
    heard = (datetime.now(UTC) - timedelta(minutes=age)).isoformat()
    infos = [
        {
            "metadata": {"name": f"n{n}", "annotations": {ANNOTATION: msgspec.json.encode(each).decode()}},
            "version": "v1",
            "agentConditions": [{"type": "AgentHealthy", "status": "True", "lastHeartbeatTime": heard}],
        }
        for n, each in enumerate(reports, 1)
    ]
    return connectivity.check(SimpleNamespace(items=lambda _: infos, linux_nodes=lambda: infos))


@pytest.mark.parametrize(
    "second",
    [report("n1", State.UNKNOWN), report("n1", version="v2"), report("gone"), Report("v1", (4,)), "invalid"],
    ids=["silent", "rolled-back", "deleted-peer", "starting", "invalid"],
)
def test_a_node_without_a_result_is_neither_ok_nor_a_problem(second: object) -> None:
    component = status(report("n2"), second)
    assert component.state == "Unknown"
    assert component.summary.startswith("1/2 Nodes probed")
    assert component.summary.endswith("no result for n1")


def test_results_of_stopped_agents_do_not_count() -> None:
    assert [status(report("n2"), report("n1"), age=age).state for age in (0, 5)] == ["OK", "Unknown"]


def test_network_policy_only_mode_is_not_probed() -> None:
    component = status(Report("v1"), Report("v1"))
    assert (component.state, component.summary) == ("Unknown", "not probed in networkPolicyOnly mode")


def test_one_node_has_nothing_to_probe() -> None:
    assert status(Report("v1", (4,))).state == "OK"


def test_a_path_without_a_result_is_named() -> None:
    both = Report("v1", (4,), (*report("n1").paths, *report("n3", State.UNKNOWN).paths))
    first = Report("v1", (4,), (*report("n2").paths, *report("n3").paths))
    component = status(first, both, report("n1"))
    assert (component.state, component.summary.endswith("no result from n2 to n3")) == ("Unknown", True)

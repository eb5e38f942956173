"""What antctl status concludes from the agents' measurements of the MTU."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import msgspec
import pytest

from antctl.health import pathmtu
from antctl.health.components import Component
from apis.antrea.pathmtu import ANNOTATION, NodePath, Report


def report(mtu: int | None, version: str = "v1") -> Report:
    return Report(version, 1450, (NodePath("peer", 4, mtu),))


def status(*reports: object, age: int = 0) -> Component:
    heartbeat = {"lastHeartbeatTime": (datetime.now(UTC) - timedelta(minutes=age)).isoformat()}
    infos = [
        {
            "metadata": {"name": f"n{n}", "annotations": {ANNOTATION: msgspec.json.encode(each).decode()}},
            "version": "v1",
            "agentConditions": [heartbeat],
        }
        for n, each in enumerate(reports, 1)
    ]
    return pathmtu.between_nodes(SimpleNamespace(items=lambda _: infos, linux_nodes=lambda: infos))


@pytest.mark.parametrize(
    "second",
    [report(None), report(1450, "v2"), report(1400, "v2"), Report("v1", 1450), "invalid"],
    ids=["silent", "rolled-back", "rolled-back-narrow", "starting", "invalid"],
)
def test_missing_measurement_is_neither_ok_nor_a_problem(second):
    component = status(report(1450), second)
    assert component.state == "Unknown"
    assert "not measured from n2" in component.summary


def test_measurements_of_stopped_agents_do_not_count():
    assert [status(report(1450), report(1450), age=age).state for age in (0, 5)] == ["OK", "Unknown"]


def test_every_remedy_names_the_lowest_mtu():
    problems = status(report(1400), report(1350), report(1450)).problems
    assert [each.remedy.startswith("Set defaultMTU to 1350 ") for each in problems] == [True, True]
    assert "IPv6 needs 1280" in status(report(1200), report(1450)).problems[0].remedy


def test_the_remedy_suits_a_node_with_a_smaller_pod_mtu():
    """An interface can accept a few bytes more than it sends."""
    [problem] = status(report(1354), Report("v1", 1350, (NodePath("peer", 4, None),))).problems
    assert problem.remedy.startswith("Set defaultMTU to 1350 ")

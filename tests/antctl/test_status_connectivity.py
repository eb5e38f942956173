"""The line Connectivity of antctl status is OK only if every Node has been probed."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import msgspec
import pytest

from agent.config import parse
from agent.config.modes import modes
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
    return connectivity.check(SimpleNamespace(items=lambda path: infos, linux_nodes=lambda: infos))


def configured(peer: str, config: str) -> Report:
    return msgspec.structs.replace(report(peer), modes=modes(parse(config, "agent.conf")))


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


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        ("", "trafficEncapMode: noencap", "trafficEncapMode: it is encap on n1; noEncap on n2."),
        ("", "trafficEncryptionMode: wireguard", "trafficEncryptionMode: it is none on n1; wireGuard on n2."),
        ("", "tunnelType: vxlan", "tunnelType: it is geneve on n1; vxlan on n2."),
        ("", "tunnelPort: 7000", "tunnelPort: it is 6081 on n1; 7000 on n2."),
        ("", "tunnelPort: 6081", None),
        ("", "wireGuard: {port: 7000}", None),
        ("enableIPSecTunnel: true", "trafficEncryptionMode: IPsec", None),
    ],
)
def test_status_names_the_setting_that_splits_the_cluster(first, second, expected) -> None:
    problems = status(configured("n2", first), configured("n1", second)).problems
    found = [f"{each.subject}: {each.reason.partition(' Pods')[0]}" for each in problems]
    assert found == ([expected] if expected else [])


def test_an_agent_that_reports_no_modes_is_not_a_split() -> None:
    assert status(report("n2"), configured("n1", "tunnelType: vxlan")).state == "OK"


def test_an_egress_ip_without_a_result_is_named() -> None:
    tunnel = NodePath("n2", 4, State.UNKNOWN, "192.0.2.9")
    component = status(Report("v1", (4,), (*report("n2").paths, tunnel)), report("n1"))
    assert component.state == "Unknown"
    assert component.summary.endswith("2/3 sampled paths; no result from n1 to 192.0.2.9")

"""antctl status and the web UI name held Pods and blame the late Node. Installations do not wait for them."""

from __future__ import annotations

import json
from contextlib import closing
from datetime import UTC, datetime

import msgspec
import pytest

from agent.features.pods.claims import HeldPod
from agent.features.pods.hold_report import summarize
from antctl.api.controller import CONTROLLER_INFO
from antctl.api.mode import current
from antctl.api.session import Session
from antctl.health import components, holds
from antctl.kube.client import Kube
from antctl.status import reporting
from antctl.ui.cluster.mirror import Cluster
from antctl.ui.overview.findings import findings
from apis.antrea.heldpods import ANNOTATION
from apis.controlplane.holds import Claim, Hold
from client.resources import AGENT_INFOS, NODES
from runtime import version
from tests.antctl.server import FixedServer, write_kubeconfig


def held(name, *late, announced=7):
    claim = Claim(name, "shop", name, ("10.0.1.5",), announced, held=True)
    return HeldPod(name, claim, tuple(Hold(node, True, ("10.0.2.2",)) for node in late))


def info(node, *pods):
    healthy = {"type": "AgentHealthy", "status": "True", "lastHeartbeatTime": datetime.now(UTC).isoformat()}
    annotations = {ANNOTATION: msgspec.json.encode(summarize(pods)).decode()}
    metadata = {"name": node, "annotations": annotations}
    return {"metadata": metadata, "version": version.FULL, "agentConditions": [healthy]}


def test_each_late_node_is_one_problem_with_a_bounded_list_of_pods():
    many = [held(f"job-{number}", "n3") for number in range(8)]
    component = holds.judge([info("n1", *many), info("n2", held("api", "n3", "n4")), info("n5")])
    assert component.summary == "9 held"
    assert {each.subject: each.reason.partition(": ")[2] for each in component.problems} == {
        "Node n3": "shop/api, shop/job-0, shop/job-1, shop/job-2, shop/job-3 and 4 more",
        "Node n4": "shop/api",
    }


def test_a_report_stays_small_in_a_large_outage():
    late = [f"n{number}" for number in range(2000)]
    report = info("own", *(held(f"job-{number}", *late) for number in range(20)))
    assert len(report["metadata"]["annotations"][ANNOTATION]) < 2000
    assert holds.judge([report]).summary == "20 held; not all late Nodes are listed"


def test_a_failed_announcement_is_not_blamed_on_other_nodes():
    [problem] = holds.judge([info("n1", held("job", "n2", "n3", announced=0))]).problems
    assert problem.subject == "Node n1"
    assert "patch pods/status" in problem.remedy


@pytest.mark.parametrize(
    "change",
    [{"version": "v2.7.0"}, {"metadata": {"name": "n1", "annotations": {ANNOTATION: '{"count": "x"'}}}],
    ids=["rolled back", "malformed"],
)
def test_an_unusable_report_is_ignored(change):
    assert holds.judge([info("n1", held("job", "n2")) | change]) is None


def test_a_hold_fails_only_the_full_status(tmp_path):
    documents = {
        CONTROLLER_INFO: {"metadata": {"name": "antrea-controller"}},
        "/apis/reachability.antrea.io/v1alpha1/policystates": {"type": "BOOKMARK"},
        NODES.path(): {"items": [{"metadata": {"name": "n1"}}]},
        AGENT_INFOS.path(): {"items": [info("n1"), info("deleted", held("old", "n2"))]},
    }
    with closing(FixedServer(lambda path, _: (200, json.dumps(documents.get(path, {})).encode()))) as server:
        kube = Kube(Session(current(), str(write_kubeconfig(tmp_path / "config", server.url))))
        assert "New Pods" not in reporting.collect(kube)
        for_installation = reporting.collect(kube, policies=False)
        report = documents[AGENT_INFOS.path()]["items"][0] = info("n1", held("job", "n2"))
        documents[f"{AGENT_INFOS.path()}/n1"] = report
        assert reporting.collect(kube)["New Pods"].state == "Problem"
        assert reporting.collect(kube, policies=False) == for_installation
        assert components.agent_reports(kube, ["n1"]) == []


def test_the_overview_names_the_late_node():
    cluster = Cluster("test", None, None, ["default"], None)
    cluster.agents.put(("", "n1"), info("n1", held("job", "n2")))
    [finding] = [each for each in findings(cluster) if each.who != "Controller"]
    assert finding.who == "Node n2"
    assert "shop/job" in finding.why

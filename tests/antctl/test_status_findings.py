"""antctl status and the web UI show the daemons' findings. Installations wait only for a daemon's own."""

from __future__ import annotations

import json
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest

from agent.features.pods.claims import HeldPod
from agent.features.pods.hold_report import hold_findings
from antctl.api.controller import CONTROLLER_INFO
from antctl.api.mode import current
from antctl.api.session import Session
from antctl.health import components, conditions
from antctl.kube.client import Kube
from antctl.status import reporting
from antctl.ui.cluster.mirror import Cluster
from antctl.ui.overview.findings import findings
from apis.antrea.health import ANNOTATION, CONNECTIVITY, MAX_FINDINGS
from apis.controlplane.holds import Claim, Hold
from client import healthreport
from client.resources import AGENT_INFOS, NODES
from runtime import health, version
from runtime.health import Finding, Severity
from tests.antctl.server import FixedServer, write_kubeconfig

BROKEN = Finding("widgets", "The widget is broken.", "Replace it.")
WORN = Finding("gadgets", "The gadget is worn.", severity=Severity.WARNING)


def held(name, *late, announced=7):
    claim = Claim(name, "shop", name, ("10.0.1.5",), announced, held=True)
    return HeldPod(name, claim, tuple(Hold(node, True, ("10.0.2.2",)) for node in late))


def info(name, *found, age=timedelta(0), kind="Agent"):
    with health.reporting(lambda: found):
        published = healthreport.current()
    heard = (datetime.now(UTC) - age).isoformat()
    healthy = {"type": f"{kind}Healthy", **healthreport.healthy(published), "lastHeartbeatTime": heard}
    metadata = {"name": name, "annotations": healthreport.annotation(published)}
    return {"metadata": metadata, "version": version.FULL, f"{kind.lower()}Conditions": [healthy]}


@pytest.fixture
def cluster(tmp_path):
    """Returns a function that publishes the agents' reports and returns a client. Node n2 is not ready."""
    down = {"conditions": [{"type": "Ready", "status": "False"}]}
    nodes = [
        {"metadata": {"name": "n1"}},
        {"metadata": {"name": "n2"}, "status": down},
        {"metadata": {"name": "n3"}},
    ]
    documents = {
        "/apis/reachability.antrea.io/v1alpha1/policystates": {"type": "BOOKMARK"},
        NODES.path(): {"items": nodes},
    }

    def publish(*infos, controller=None):
        documents[CONTROLLER_INFO] = controller or info("antrea-controller", kind="Controller")
        documents[AGENT_INFOS.path()] = {"items": infos}
        documents.update({AGENT_INFOS.path(each["metadata"]["name"]): each for each in infos})
        return Kube(Session(current(), str(write_kubeconfig(tmp_path / "config", server.url))))

    with closing(FixedServer(lambda path, _: (200, json.dumps(documents.get(path, {})).encode()))) as server:
        yield publish


def of_n1(problems):
    return [(each.reason, each.remedy) for each in problems if each.subject == "antrea-agent on n1"]


def test_an_unknown_component_needs_no_code_in_antctl(cluster):
    agents = components.agents(cluster(info("n1", BROKEN, WORN)))
    assert of_n1(agents.problems) == [("The widget is broken.", "Replace it.")]
    assert of_n1(agents.warnings) == [("The gadget is worn.", "kubectl describe node n1")]


def test_a_warning_is_printed_and_fails_nothing(cluster):
    component = components.Component("1/1 ready", [])
    component.add("antrea-agent on n1", conditions.findings(info("n1", WORN)), "read the log")
    assert reporting.is_healthy({"Agents": component})
    assert reporting.to_text({"Agents": component}) == (
        "Agents           Warning  1/1 ready\n\n"
        "Warning: antrea-agent on n1: The gadget is worn.\n  Next: read the log\n"
    )
    assert components.agent_reports(cluster(info("n1", WORN)), ["n1"]) == []


def test_only_essential_failures_stop_an_installation_or_a_migration(cluster):
    down = Finding("openflow", "It has no connection to ovs-vswitchd.")
    kube = cluster(info("n1", BROKEN, down), controller=info("antrea-controller", BROKEN, kind="Controller"))
    report = reporting.collect(kube, policies=False)
    assert [reason for reason, _ in of_n1(report["Agents"].problems)] == [down.cause]
    assert [reason for reason, _ in of_n1(report["Agents"].warnings)] == [BROKEN.cause]
    assert [each.reason for each in report["Controllers"].warnings] == [BROKEN.cause]
    assert [each.reason for each in components.agent_reports(kube, ["n1"])] == [down.cause]


def test_the_controllers_findings_are_shown(cluster):
    kube = cluster(controller=info("antrea-controller", BROKEN, kind="Controller"))
    assert components.Problem("antrea-controller", *BROKEN[1:3]) in components.controllers(kube).problems


def test_a_report_cannot_write_control_characters_to_the_terminal():
    component = components.Component("on \x1b[2J", [])
    component.add("n1", conditions.findings(info("n1", Finding("x", "a\x1b[2J\udc80", "b\x1b[2J\n"))), "")
    assert "\x1b" not in reporting.to_text({"Agents": component})


def test_a_report_is_bounded_and_keeps_the_likely_cause():
    many = [Finding(f"a{number}", "x" * 100_000) for number in range(500)]
    report = info("n1", *many, Finding("openflow", "It has no connection to ovs-vswitchd."))
    assert len(json.dumps(report)) < 50_000
    found = conditions.findings(report)
    assert found[0].component == "openflow"
    assert f"{501 - MAX_FINDINGS} more problems" in found[-1].cause


def test_after_a_rollback_the_conditions_count():
    report = info("n1", WORN) | {"version": "v2.7.0"}
    assert conditions.findings(report) == []
    report["agentConditions"].append({"type": "OVSDBConnectionUp", "status": "False"})
    assert [each.cause for each in conditions.findings(report)] == ["It has no connection to ovsdb-server."]


@pytest.mark.parametrize("text", ['{"version": 1', '{"version": "", "findings": [{"severity": "fatal"}]}'])
def test_an_unreadable_report_is_a_warning_and_the_conditions_count(text):
    report = info("n1", WORN) | {"metadata": {"name": "n1", "annotations": {ANNOTATION: text}}}
    report["agentConditions"].append({"type": "OVSDBConnectionUp", "status": "False"})
    down, unreadable = conditions.findings(report)
    assert down.cause == "It has no connection to ovsdb-server."
    assert (unreadable.severity, "cannot be read" in unreadable.cause) == ("warning", True)


def test_a_silent_agent_is_reported_with_its_holds_alone():
    report = info("n1", BROKEN, *hold_findings([held("job", "n2")]), age=timedelta(minutes=4))
    assert [each.component for each in conditions.findings(report)] == ["heartbeat", "held-pods"]


@pytest.mark.parametrize(
    ("peers", "unmoved", "is_shown"),
    [(("n3",), (), True), (("n2", "n3"), (), True), (("n2", "gone"), (), False), (("n3",), ("n3",), False)],
)
def test_lost_packets_count_only_if_the_other_node_should_carry_traffic(cluster, peers, unmoved, is_shown):
    report = info("n1", Finding(CONNECTIVITY, "Packets are lost.", nodes=peers))
    assert report["agentConditions"][0]["status"] == "True"
    kube = cluster(report)
    assert bool(components.between_nodes(kube, CONNECTIVITY, unmoved).problems) == is_shown
    assert of_n1(components.agents(kube).problems) == []


def test_a_hold_names_a_bounded_list_of_nodes_and_pods():
    late = [f"n{number:04}" for number in range(2000)]
    [finding] = hold_findings([held(f"job-{number}", *late) for number in range(8)])
    assert "n0004 and 1995 more has not confirmed" in finding.cause
    assert finding.cause.endswith("shop/job-4 and 3 more.")
    assert "can pass through kube-proxy or an external load balancer" in finding.remedy
    assert len(json.dumps(info("own", finding))) < 2000


def test_a_failed_announcement_is_not_blamed_on_other_nodes():
    [finding] = hold_findings([held("job", "n2", "n3", announced=0)])
    assert not finding.nodes
    assert "patch pods/status" in finding.remedy


def test_a_hold_fails_only_the_full_status(cluster):
    kube = cluster(info("n1"), info("deleted", *hold_findings([held("old", "n2")])))
    assert "New Pods" not in reporting.collect(kube)
    for_installation = reporting.collect(kube, policies=False)
    kube = cluster(info("n1", *hold_findings([held("job", "n2")])))
    assert reporting.collect(kube)["New Pods"].state == "Problem"
    assert reporting.collect(kube, policies=False) == for_installation
    assert components.agent_reports(kube, ["n1"]) == []


def test_the_overview_shows_the_same_findings():
    cluster = Cluster("test", None, None, ["default"], None)
    cluster.agents.put(("", "n1"), info("n1", BROKEN, WORN, *hold_findings([held("job", "n2")])))
    hold, broken, worn = [each for each in findings(cluster) if each.who == "Agent of n1"]
    assert "The agent on n2" in hold.why
    assert (broken.tone, broken.why) == ("bad", "The widget is broken. Replace it.")
    assert (worn.tone, worn.why) == ("warn", "The gadget is worn.")

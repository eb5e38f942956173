"""A Node that joins fails neither antctl status nor the UI's overview, unless its agent has failed."""

from __future__ import annotations

import json
from contextlib import closing
from datetime import UTC, datetime, timedelta
from itertools import chain, repeat

import pytest

from agent.features.encryption.status import NEGOTIATING, Problem, Status
from antctl.api.controller import CONTROLLER_INFO
from antctl.api.mode import current
from antctl.api.session import Session
from antctl.kube.client import AGENT, Kube
from antctl.status import reporting
from antctl.ui.cluster.mirror import Cluster
from antctl.ui.overview.findings import findings, joining
from client.resources import AGENT_INFOS, NODES, PODS
from tests.antctl.server import FixedServer, write_kubeconfig
from tests.antctl.test_status_findings import BROKEN, info

POLICY_STATES = "/apis/reachability.antrea.io/v1alpha1/policystates"


def metadata(name, minutes):
    return {"name": name, "creationTimestamp": (datetime.now(UTC) - timedelta(minutes=minutes)).isoformat()}


def pod(node, ready=False, restarts=0):
    status = {
        "conditions": [{"type": "Ready", "status": str(ready)}],
        "containerStatuses": [{"name": "antrea-agent", "ready": ready, "restartCount": restarts}],
    }
    return {
        "metadata": {"name": node, "namespace": "kube-system"},
        "spec": {"nodeName": node},
        "status": status,
    }


@pytest.fixture
def agents(tmp_path):
    """Returns a function that describes the Node "new" next to a healthy one, and returns the line Agents."""
    documents = {POLICY_STATES: {"type": "BOOKMARK"}}

    def check(pods=(), infos=(), age=1, installed=60, ready="False", allow_joining=True, outdated=0):
        new = {
            "metadata": metadata("new", age),
            "status": {"conditions": [{"type": "Ready", "status": ready}]},
        }
        documents[NODES.path()] = {"items": [{"metadata": metadata("old", 90)}, new]}
        documents[CONTROLLER_INFO] = {"metadata": metadata("antrea-controller", installed)}
        documents[AGENT_INFOS.path()] = {"items": [info("old"), *infos]}
        documents[PODS.path(namespace="kube-system")] = {"items": [pod("old", True), *pods]}
        documents[AGENT] = {
            "kind": "DaemonSet",
            "metadata": {"name": "antrea-agent", "namespace": "kube-system", "generation": 1},
            "spec": {"selector": {"matchLabels": {}}, "template": {"spec": {"containers": [{"image": "i"}]}}},
            "status": {
                "observedGeneration": 1,
                "desiredNumberScheduled": 2,
                "updatedNumberScheduled": 1 + len(pods) - outdated,
            },
        }
        kube = Kube(Session(current(), str(write_kubeconfig(tmp_path / "config", server.url))))
        return (reporting.snapshot if allow_joining else reporting.collect)(kube)["Agents"]

    with closing(FixedServer(lambda path, _: (200, json.dumps(documents.get(path, {})).encode()))) as server:
        yield check


def test_no_stage_of_joining_fails(agents):
    for stage in agents(), agents([pod("new")]), agents([pod("new")], [info("new")]):
        assert (stage.state, stage.summary.endswith("not checked on joining Nodes: new")) == ("Unknown", True)
    assert agents([pod("new")], [info("new")], ready="True").state == "Unknown"
    assert agents([pod("new", True)], [info("new")], ready="True").state == "OK"


@pytest.mark.parametrize(
    "difference",
    [
        {"age": 6},
        {"installed": 0},
        {"ready": "Unknown"},
        {"pods": [pod("new", restarts=1)]},
        {"allow_joining": False},
    ],
    ids=["late", "older than the installation", "unreachable", "crashed", "--wait"],
)
def test_otherwise_a_starting_agent_is_a_problem(agents, difference):
    [problem] = agents(**{"pods": [pod("new")], **difference}).problems
    assert problem.subject == "antrea-agent on new"


def test_a_pod_that_is_not_scheduled_yet_is_recognized(agents):
    terms = [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["new"]}]}]
    affinity = {
        "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
    }
    assert agents([pod("new") | {"spec": {"affinity": affinity}}]).state == "Unknown"


def test_a_joining_node_does_not_hide_a_rollout(agents):
    assert [each.reason for each in agents([pod("new")], outdated=1).problems] == [
        "the rollout has not finished"
    ]


def encrypting(name, status):
    report = info(name, *status.findings())
    report["agentConditions"].append(report["agentConditions"][0] | status.condition())
    report["agentConditions"][0]["status"] = "True"
    return report


async def test_a_new_agent_may_negotiate_keys_but_not_fail_to(agents):
    status = Status("IPsec")
    for problem, state in (NEGOTIATING, "Unknown"), (Problem("AuthenticationFailed", "wrong key"), "Problem"):
        status.update({"old": problem})
        assert agents([pod("new", True)], [encrypting("new", status)], ready="True").state == state


async def test_other_agents_wait_for_the_keys_of_a_joining_node(monkeypatch):
    status, no_key = Status("WireGuard"), Problem("NoPublicKey", "it has no key")
    cluster = Cluster("test", None, None, ["default"], None)
    cluster.controllers.put(("", "antrea-controller"), {"metadata": metadata("antrea-controller", 60)})
    cluster.agents.put(("", "new"), {"metadata": metadata("new", 1)})

    def alarms():
        cluster.agents.put(("", "old"), encrypting("old", status))
        return [each.who for each in findings(cluster) if each.what == "Not encrypted"]

    status.update({})
    status.update({"new": no_key})
    assert (status.condition()["status"], status.findings(), alarms()) == ("False", [], [])
    with monkeypatch.context() as later:
        later.setattr("agent.features.encryption.status.JOINING", 0)
        assert alarms() == ["Node old"]
    status.update({"new": None})
    status.update({"new": no_key})
    assert alarms() == ["Node old"], "it has joined"


def test_a_failure_that_the_new_agent_reports_counts_at_once(agents):
    assert [each.reason for each in agents([pod("new")], [info("new", BROKEN)]).problems] == [BROKEN.cause]


def test_the_overview_waits_for_a_joining_node():
    cluster = Cluster("test", None, None, ["default"], None)
    cluster.controllers.put(("", "antrea-controller"), {"metadata": metadata("antrea-controller", 60)})
    for name, age in ("new", 1), ("late", 6):
        cluster.agents.put(("", name), {"metadata": metadata(name, age)})
    assert joining(cluster) == ["new"]
    assert [each.who for each in findings(cluster) if each.who.startswith("Agent")] == ["Agent of late"]


@pytest.mark.parametrize(
    ("lists_before", "pending", "state"),
    [(0, ["new"], "Unknown"), (0, [], "Unknown"), (1, ["new"], "Unknown"), (0, ["new", "old"], "Problem")],
    ids=["pending", "the status lags", "the Node appears during the checks", "another Node is pending"],
)
def test_a_policy_need_not_be_realized_on_a_joining_node(tmp_path, lists_before, pending, state):
    nodes = [{"metadata": metadata("old", 90)}, {"metadata": metadata("new", 1)}]
    node_lists = chain([nodes[:1]] * lists_before, repeat(nodes))
    policy = {"metadata": {"name": "p", "uid": "p"}, "kind": "Policy", "status": {"phase": "Realizing"}}
    events = [
        {"type": "ADDED", "object": {"metadata": {"name": "p"}, "pendingNodes": pending, "failures": []}},
        {"type": "BOOKMARK"},
    ]
    documents = {
        CONTROLLER_INFO: [{"metadata": metadata("antrea-controller", 60)}],
        "/apis/crd.antrea.io/v1beta1/clusternetworkpolicies": [{"items": [policy]}],
        POLICY_STATES: events,
    }

    def answer(path, _):
        found = [{"items": next(node_lists)}] if path == NODES.path() else documents.get(path, [{}])
        return 200, "\n".join(map(json.dumps, found)).encode()

    with closing(FixedServer(answer)) as server:
        kube = Kube(Session(current(), str(write_kubeconfig(tmp_path / "config", server.url))))
        assert reporting.snapshot(kube)["Policies"].state == state

"""antctl status reports objects whose feature gate is off, and why an agent is unhealthy."""

from __future__ import annotations

import json
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest

from antctl.api.controller import GATES_PATH
from antctl.api.mode import current
from antctl.api.session import Session
from antctl.health import components
from antctl.kube.client import AGENT, BGP, SURICATA, Kube
from antctl.status import reporting
from client.resources import AGENT_INFOS, BGP_POLICIES, NODES, PODS, TRAFFIC_CONTROLS
from tests.antctl.server import FixedServer, write_kubeconfig


def test_a_disabled_gate_is_a_problem_only_if_it_has_objects(tmp_path: Path) -> None:
    gates = {"BGPPolicy": "Enabled", "PacketCapture": "Disabled", "TrafficControl": "Disabled"}
    objects = {"items": [{"metadata": {"name": "a"}}]}
    documents = {
        GATES_PATH: [{"component": "agent", "name": name, "status": value} for name, value in gates.items()],
        BGP_POLICIES.path(): objects,
    }
    with closing(FixedServer(lambda path, _: (200, json.dumps(documents.get(path, {})).encode()))) as server:
        kube = Kube(Session(current(), str(write_kubeconfig(tmp_path / "config", server.url))))
        assert components.feature_gates(kube) is None
        documents[TRAFFIC_CONTROLS.path()] = objects
        component = components.feature_gates(kube)
    assert component is not None
    assert [problem.subject for problem in component.problems] == ["TrafficControl"]


def test_a_deleted_node_and_the_report_of_an_unready_agent_are_named(tmp_path: Path) -> None:
    def pod(node, ready):
        status = {
            "conditions": [{"type": "Ready", "status": str(ready)}],
            "containerStatuses": [{"name": "antrea-agent", "ready": ready}],
        }
        return {"metadata": metadata, "spec": {"nodeName": node}, "status": status}

    metadata = {"name": "antrea-agent", "namespace": "kube-system", "generation": 1}
    false = {"status": "False", "message": "No address.", "lastHeartbeatTime": datetime.now(UTC).isoformat()}
    conditions = [false | {"type": each} for each in ("AgentHealthy", "CNIPluginReady")]
    documents = {
        AGENT: {"metadata": metadata, "spec": {"selector": {"matchLabels": {"app": "antrea"}}}},
        PODS.path(namespace="kube-system"): {"items": [pod("n1", False), pod("n2", True)]},
        NODES.path(): {"items": [{"metadata": {"name": "n1"}}]},
        AGENT_INFOS.path(): {"items": [{"metadata": {"name": "n1"}, "agentConditions": conditions}]},
    }
    with closing(FixedServer(lambda path, _: (200, json.dumps(documents.get(path, {})).encode()))) as server:
        kube = Kube(Session(current(), str(write_kubeconfig(tmp_path / "config", server.url))))
        assert {each.subject: each.reason for each in components.agents(kube).problems} == {
            "antrea-agent on n1": "the container antrea-agent is not ready; its last report: No address.",
            "antrea-agent on n2": "the Node was deleted",
        }


@pytest.mark.parametrize(("path", "title"), [(SURICATA, "Suricata"), (BGP, "BGP speakers")])
@pytest.mark.parametrize("updated", [0, 1])
def test_a_pod_that_an_upgrade_left_running_is_a_warning(
    tmp_path: Path, path: str, title: str, updated: int
) -> None:
    name = path.rpartition("/")[2]
    metadata = {"name": name, "namespace": "kube-system", "generation": 2}
    spec = {"selector": {"matchLabels": {}}, "template": {"spec": {"containers": [{"image": "new"}]}}}
    counts = {"desiredNumberScheduled": 1, "currentNumberScheduled": 1, "updatedNumberScheduled": updated}
    daemon_set = {"metadata": metadata, "spec": spec, "status": counts | {"observedGeneration": 2}}
    ready = {"conditions": [{"type": "Ready", "status": "True"}]}
    pods = {"items": [{"metadata": metadata, "spec": {"nodeName": "n1"}, "status": ready}]}
    documents = {AGENT: daemon_set, path: daemon_set, PODS.path(namespace="kube-system"): pods}

    def respond(asked: str, _: object) -> tuple[int, bytes]:
        return (200, json.dumps(documents[asked]).encode()) if asked in documents else (404, b"{}")

    with closing(FixedServer(respond)) as server:
        kube = Kube(Session(current(), str(write_kubeconfig(tmp_path / "config", server.url))))
        report = {title: reporting.collect(kube, policies=False)[title]}
    assert reporting.is_healthy(report)
    assert report[title].state == ("OK" if updated else "Warning")
    assert (f"Next: Delete the {name} Pods" in reporting.to_text(report)) is not bool(updated)

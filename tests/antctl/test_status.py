"""antctl status reports objects whose feature gate is off."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

from antctl.commands.featuregates import AGGREGATED
from antctl.install import health
from antctl.install.kube import Kube
from antctl.mode import current
from antctl.session import Session
from client.resources import BGP_POLICIES, TRAFFIC_CONTROLS
from tests.antctl.server import FixedServer, write_kubeconfig


def test_a_disabled_gate_is_a_problem_only_if_it_has_objects(tmp_path: Path) -> None:
    gates = {"BGPPolicy": "Enabled", "PacketCapture": "Disabled", "TrafficControl": "Disabled"}
    objects = {"items": [{"metadata": {"name": "a"}}]}
    documents = {
        AGGREGATED: [{"component": "agent", "name": name, "status": value} for name, value in gates.items()],
        BGP_POLICIES.path(): objects,
    }
    with closing(FixedServer(lambda path, _: (200, json.dumps(documents.get(path, {})).encode()))) as server:
        kube = Kube(Session(current(), str(write_kubeconfig(tmp_path / "config", server.url))))
        assert health.feature_gates(kube) is None
        documents[TRAFFIC_CONTROLS.path()] = objects
        component = health.feature_gates(kube)
    assert component is not None
    assert [problem.subject for problem in component.problems] == ["TrafficControl"]

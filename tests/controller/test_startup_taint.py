"""The controller removes the startup taint, with the permissions of its component."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from client.resources import AGENT_INFOS, NODES
from controller.features.startuptaint.remover import TAINT
from lab import apply
from lab.bootstrap import STARTUP_TAINT_ACCESS
from runtime.clock import now_text
from tests.controller.control_plane import ControlPlane
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.daemons

OTHER = {"key": "dedicated", "value": "db", "effect": "NoSchedule"}
TAINTS = [{"key": TAINT, "effect": "NoSchedule"}, OTHER]


async def test_the_taint_stays_until_the_nodes_agent_is_in_the_chain(tmp_path: Path) -> None:
    async def report(node: str, **states: str) -> None:
        conditions = [
            {"type": name, "status": status, "lastHeartbeatTime": now_text()}
            for name, status in states.items()
        ]
        await eventually(lambda: plane.json(AGENT_INFOS.path(node)), ignoring=API_ERRORS)
        await plane.kube.patch(AGENT_INFOS.path(node), {"agentConditions": conditions})

    async def taints(node: str) -> Any:
        return (await plane.json(NODES.path(node)))["spec"]["taints"]

    async def taints_after_heartbeats(node: str, **states: str) -> Any:
        await report("not-chained", OpenflowConnectionUp="True", CNIPluginReady="False")
        await report("no-switch", OpenflowConnectionUp="False", CNIPluginReady="True")
        await report(node, **states)
        return await taints(node)

    ready = {"OpenflowConnectionUp": "True", "CNIPluginReady": "True"}
    waiting = ("silent", "not-chained", "no-switch")
    plane = ControlPlane(tmp_path)
    try:
        await plane.start_api()
        await plane.bootstrap()
        await plane.create(*apply.read([STARTUP_TAINT_ACCESS]))
        for name in (*waiting, "ready", "other-runtime"):
            await plane.kube.create(NODES.path(), {"metadata": {"name": name}, "spec": {"taints": TAINTS}})
        await plane.start_controller(removeStartupTaint=True)
        await eventually(lambda: taints_after_heartbeats("ready", **ready), equals=[OTHER])

        # A report from before the taint does not count, because its agent may have stopped.
        await plane.kube.patch(NODES.path("ready"), {"spec": {"taints": TAINTS}})
        await eventually(
            lambda: taints_after_heartbeats("other-runtime", OpenflowConnectionUp="True"), equals=[OTHER]
        )
        assert [await taints(node) for node in (*waiting, "ready")] == [TAINTS] * 4
    finally:
        await plane.end()

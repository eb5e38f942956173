"""The groups of Egresses through the real processes: from the Kubernetes API to the nodes and to kubectl."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from client.resources import CP_EGRESS_GROUPS, EGRESSES
from tests.controller.control_plane import ControlPlane, running, watching
from tests.controller.test_native_policies import node, pod
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.daemons

TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io, application/json"


def egress(name: str, **applied_to: Any) -> dict[str, Any]:
    spec = {"appliedTo": applied_to, "egressIP": "192.0.2.1"}
    return {"apiVersion": EGRESSES.api_version, "kind": "Egress", "metadata": {"name": name}, "spec": spec}


async def test_each_node_has_its_pods_of_an_egress(tmp_path: Path) -> None:
    async with running(tmp_path) as plane:
        await plane.create(
            node("n1"), node("n2"), pod("a", "n1"), pod("b", "n2"), egress("out", podSelector={})
        )

        async def members() -> list[str]:
            group = await plane.json(CP_EGRESS_GROUPS.path("out"))
            return sorted(member["pod"]["name"] for member in group.get("groupMembers", []))

        async def both() -> bool:
            return await members() == ["a", "b"]

        await eventually(both, "the group has both Pods", ignoring=API_ERRORS)
        table = await plane.kube.get(CP_EGRESS_GROUPS.path(), accept=TABLE)
        assert b'"cells":["out","0001-01-01T00:00:00Z"]' in table
        await check_streams(plane)


async def check_streams(plane: ControlPlane) -> None:
    query = {"fieldSelector": "nodeName=n1"}
    async with (
        watching(plane.direct, CP_EGRESS_GROUPS.path(), **query) as upstreams,
        watching(plane.direct, "/agentwatch", nodeName="n1") as ours,
    ):
        for events in (upstreams, ours):
            kind, group = await events.next()
            assert (kind, group["kind"]) == ("ADDED", "EgressGroup")
            assert group["groupMembers"] == [{"pod": {"name": "a", "namespace": "default"}}]
            await events.until(lambda kind, _: kind == "BOOKMARK")

        await plane.create(pod("c", "n1"))
        _, patch = await upstreams.next()
        assert patch["kind"] == "EgressGroupPatch"
        assert patch["name"] == "out"
        assert patch["AddedGroupMembers"] == [{"pod": {"name": "c", "namespace": "default"}}]
        await ours.until(lambda kind, body: kind == "MARKER" and body["metadata"]["name"] == "c")
        told = [body["kind"] for kind, body in ours.seen if kind == "MODIFIED"]
        assert told == ["EgressGroupPatch"], "what follows from the Pod comes before its marker"

        await plane.kube.delete(EGRESSES.path("out"))
        for events in (upstreams, ours):
            _, gone = await events.until(lambda kind, _: kind == "DELETED")
            assert gone["metadata"]["name"] == "out"

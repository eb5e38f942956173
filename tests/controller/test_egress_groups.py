"""Egresses through the real processes: their groups, the condition Overruled, and ConnectionReviews."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from apis.antrea.sourcenat import ANNOTATION
from client.resources import AGENT_INFOS, CP_EGRESS_GROUPS, EGRESSES, NODES, PODS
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
        await check_overruled(plane)
        await check_reviews(plane)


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


async def check_overruled(plane: ControlPlane) -> None:
    async def expect(**reasons: str) -> dict[str, Any]:
        found: dict[str, Any] = {}

        async def written() -> bool:
            found.clear()
            for each in (await plane.json(EGRESSES.path()))["items"]:
                for condition in each.get("status", {}).get("conditions", ()):
                    assert (condition["type"], condition["status"]) == ("Overruled", "True")
                    found[each["metadata"]["name"]] = condition
            return {name: each["reason"] for name, each in found.items()} == reasons

        await eventually(written, f"the reasons are {reasons}", ignoring=API_ERRORS)
        return found

    await plane.create(
        egress("all", podSelector={}), egress("bank", podSelector={"matchLabels": {"app": "b"}})
    )
    message = (await expect(bank="OlderEgress"))["bank"]["message"]
    assert "Egress all (older) for 0.0.0.0/0. If" in message
    await plane.kube.patch(EGRESSES.path("bank", "", "status"), {"status": {"conditions": None}})
    await expect(bank="OlderEgress")

    await plane.kube.patch(EGRESSES.path("bank"), {"spec": {"destinations": [{"cidr": "198.51.100.0/24"}]}})
    message = (await expect(all="MoreSpecificDestination"))["all"]["message"]
    assert "Egress bank (more specific) for 198.51.100.0/24. If" in message
    for label, reasons in (("other", {}), ("b", {"all": "MoreSpecificDestination"})):
        await plane.kube.patch(PODS.path("b", "default"), {"metadata": {"labels": {"app": label}}})
        await expect(**reasons)
    await plane.kube.delete(EGRESSES.path("bank"))
    await expect()


async def check_reviews(plane: ControlPlane) -> None:
    async def expect(verdict: str, step: str, **destination: str) -> None:
        source = {"pod": {"namespace": "default", "name": "a"}}
        body = {"spec": {"source": source, "destination": destination or {"ip": "203.0.113.9"}, "port": 80}}

        async def answered() -> bool:
            for path in ("connectionreviews", "namespaces/default/localconnectionreviews"):
                review = await plane.kube.create(f"/apis/reachability.antrea.io/v1alpha1/{path}", body)
                status = json.loads(review)["status"]
                if status["verdict"] != verdict or step not in status["paths"][0]["steps"][0]:
                    return False
            return True

        await eventually(answered, f"{verdict}: {step}", ignoring=API_ERRORS)

    await plane.kube.patch(
        PODS.path("a", "default", "status"), {"status": {"podIP": "10.0.0.2", "podIPs": [{"ip": "10.0.0.2"}]}}
    )
    ips = ["192.0.2.1", "192.0.2.2"]
    spec = {"egressIP": None, "egressIPs": ips, "strictEnforcement": True}
    await plane.kube.patch(EGRESSES.path("all"), {"spec": spec})
    await expect("Unknown", "Egress all has no working IPv4 address")  # the agent has not reported
    report = {"metadata": {"annotations": {ANNOTATION: '{"masquerade": true, "egress": true}'}}}
    await eventually(
        lambda: plane.kube.patch(AGENT_INFOS.path("n1"), report), "n1 reports", ignoring=API_ERRORS
    )
    await expect("Denied", "Egress all has no working IPv4 address")
    await expect("Allowed", "not evaluated for a domain name", fqdn="example.com")

    placed = [{"egressIP": ips[0], "egressNode": "n2"}, {"egressIP": ips[1], "egressNode": "n1"}]
    await plane.kube.patch(EGRESSES.path("all", "", "status"), {"status": {"assignments": placed}})
    await expect("Allowed", "as 192.0.2.1 of Egress all or 192.0.2.2 of Egress all")
    await plane.kube.patch(NODES.path("n1"), {"metadata": {"labels": {"topology.kubernetes.io/zone": "a"}}})
    await expect("Allowed", "as 192.0.2.2 of Egress all")

"""Antrea's own policies through the real processes: from the Kubernetes API to the agents, and back as
status."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from client.errors import ApiError
from client.resources import (
    CLUSTER_GROUPS,
    CLUSTER_POLICIES,
    CP_NETWORK_POLICIES,
    CUSTOM_RESOURCE_DEFINITIONS,
    GROUP_EVENTS,
    GROUPS,
    POLICIES,
    TIERS,
)
from tests.controller.control_plane import ControlPlane, running
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.daemons

API = "crd.antrea.io/v1beta1"


def node(name: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}}


def pod(name: str, where: str, namespace: str = "default") -> dict[str, Any]:
    spec = {"nodeName": where, "containers": [{"name": "c", "image": "i"}]}
    metadata = {"name": name, "namespace": namespace, "labels": {"app": name}}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def native(kind: str, name: str, spec: dict[str, Any], namespace: str = "") -> dict[str, Any]:
    metadata = {"name": name, **({"namespace": namespace} if namespace else {})}
    return {"apiVersion": API, "kind": kind, "metadata": metadata, "spec": spec}


def applied(*targets: dict[str, Any]) -> dict[str, Any]:
    return {"priority": 5, "appliedTo": list(targets), "ingress": [{"action": "Drop", "name": "all"}]}


def condition(document: dict[str, Any]) -> dict[str, Any]:
    """The first condition without its time."""
    found = document["status"]["conditions"][0]
    assert found["lastTransitionTime"].endswith("Z")
    return {key: value for key, value in found.items() if key != "lastTransitionTime"}


async def status(plane: ControlPlane, path: str, phase: str, current: int) -> dict[str, Any]:
    async def there() -> Any:
        document = await plane.json(path)
        found = document.get("status") or {}
        return (
            document if (found.get("phase"), found.get("currentNodesRealized")) == (phase, current) else None
        )

    document: dict[str, Any] = await eventually(there, f"{path} is {phase} on {current}", ignoring=API_ERRORS)
    return document


async def report(plane: ControlPlane, uid: str, where: str, **more: Any) -> None:
    """As the agent of a node does it."""
    nodes = [{"nodeName": where, "generation": 1, **more}]
    body = {"kind": "NetworkPolicyStatus", "apiVersion": CP_NETWORK_POLICIES.api_version}
    await plane.direct.create(
        CP_NETWORK_POLICIES.path(uid, subresource="status"),
        {**body, "metadata": {"name": uid}, "nodes": nodes},
    )


async def test_a_policy_is_computed_and_says_where_it_is_in_force(tmp_path: Path) -> None:
    async with running(tmp_path) as plane:
        await eventually(
            lambda: plane.kube.get(TIERS.path("emergency")),
            "the built-in Tiers are there",
            ignoring=API_ERRORS,
        )
        await plane.create(
            node("n1"),
            node("n2"),
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "other"}},
            pod("a", "n1"),
            pod("a2", "n2"),
            pod("b", "n1", "other"),
            native("ClusterNetworkPolicy", "drop", {**applied({"podSelector": {}}), "tier": "emergency"}),
        )
        path = CLUSTER_POLICIES.path("drop")
        document = await status(plane, path, "Realizing", 0)
        assert document["status"]["desiredNodesRealized"] == 2
        assert condition(document) == {"type": "Realizable", "status": "True"}
        uid = document["metadata"]["uid"]
        computed = await plane.json(CP_NETWORK_POLICIES.path(uid), plane.direct)
        assert (computed["tierPriority"], computed["priority"]) == (50, 5)
        await report(plane, uid, "n1")
        await status(plane, path, "Realizing", 1)
        await report(plane, uid, "n2", realizationFailure=True, message="no bridge")
        document = await status(plane, path, "Failed", 1)
        failure = document["status"]["conditions"][1]
        assert failure["message"] == 'Failed Nodes count 1: "n2":"no bridge"'

        async def events() -> Any:
            return (await plane.json(GROUP_EVENTS.path(namespace="default")))["items"]

        [event] = await eventually(events, "the failure has an Event", ignoring=API_ERRORS)
        assert (event["reason"], event["note"]) == ("RealizationFailed", "Node n2: no bridge")
        assert (event["regarding"]["kind"], event["regarding"]["uid"]) == ("ClusterNetworkPolicy", uid)
        await report(plane, uid, "n2")
        await status(plane, path, "Realized", 2)

        # A Group may only be applied to what is in its own namespace.
        everywhere = native("Group", "g", {"namespaceSelector": {}}, "default")
        await plane.create(everywhere, native("NetworkPolicy", "own", applied({"group": "g"}), "default"))
        document = await status(plane, POLICIES.path("own", "default"), "Pending", 0)
        assert condition(document) == {
            "type": "Realizable",
            "status": "False",
            "reason": "NetworkPolicyAppliedToUnsupportedGroup",
            "message": "Group default/g with Pods in other Namespaces can not be used as AppliedTo",
        }

        # What a group says of itself, with a child that comes later and then has children.
        await plane.create(native("ClusterGroup", "parent", {"childGroups": ["child"]}))
        await plane.create(native("ClusterGroup", "child", {"podSelector": {}}))

        async def computed_is(value: str) -> Any:
            found = (await plane.json(CLUSTER_GROUPS.path("parent"))).get("status") or {}
            return found.get("conditions") and found["conditions"][0]["status"] == value

        await eventually(
            lambda: computed_is("True"), "the members of the parent are computed", ignoring=API_ERRORS
        )
        await plane.kube.patch(
            CLUSTER_GROUPS.path("child"), {"spec": {"podSelector": None, "childGroups": ["x"]}}
        )
        await eventually(lambda: computed_is("False"), "the parent is nested too deep", ignoring=API_ERRORS)
        group = await plane.json(GROUPS.path("g", "default"))
        assert condition(group) == {"type": "GroupMembersComputed", "status": "True"}


async def test_a_kind_that_is_installed_later_is_followed_from_then_on(tmp_path: Path) -> None:
    plane = ControlPlane(tmp_path)
    try:
        await plane.start_api()
        await plane.bootstrap()
        path = CUSTOM_RESOURCE_DEFINITIONS.path(CLUSTER_POLICIES.full_name)
        installed = await plane.json(path)
        await plane.kube.delete(path)

        async def gone() -> bool:
            try:
                await plane.json(CLUSTER_POLICIES.path())
            except ApiError as error:
                return error.status == 404
            return False

        await eventually(gone, "the kind is gone", ignoring=API_ERRORS)
        await plane.start_controller()
        installed["metadata"] = {"name": CLUSTER_POLICIES.full_name}
        installed.pop("status", None)
        await plane.create(installed, node("n1"), pod("a", "n1"))
        policy = native("ClusterNetworkPolicy", "late", applied({"podSelector": {}}))

        async def made() -> bool:
            await plane.create(policy)
            return True

        await eventually(made, "the kind is served", ignoring=API_ERRORS)
        await status(plane, CLUSTER_POLICIES.path("late"), "Realizing", 0)
        words = f"does not have {CLUSTER_POLICIES.path()}; waiting for it to be installed"
        assert plane.log("controller").count(words) == 1
    finally:
        await plane.end()

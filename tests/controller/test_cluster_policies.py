"""Policies of policy.networking.k8s.io through the real processes, under the definitions of their project."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from client.errors import ApiError
from client.resources import (
    ADMIN_NETWORK_POLICIES,
    BASELINE_ADMIN_NETWORK_POLICIES,
    CLUSTER_NETWORK_POLICIES,
    CLUSTER_POLICIES,
    CP_NETWORK_POLICIES,
    Resource,
)
from lab import apply
from tests.computation.manifests import cluster_policy, deny
from tests.controller.control_plane import ControlPlane, running
from tests.controller.test_native_policies import applied, native, node, pod, report, status
from tests.support.waiting import API_ERRORS, eventually

pytestmark = pytest.mark.daemons

DEFINITIONS = Path(__file__).parents[1] / "data" / "network-policy-api"
GATES = {"ClusterNetworkPolicy": True, "AdminNetworkPolicy": True}
PLACES = {
    "ClusterNetworkPolicy": (CLUSTER_NETWORK_POLICIES, "K8sClusterNetworkPolicy", 220),
    "AdminNetworkPolicy": (ADMIN_NETWORK_POLICIES, "AdminNetworkPolicy", 251),
    "BaselineAdminNetworkPolicy": (BASELINE_ADMIN_NETWORK_POLICIES, "BaselineAdminNetworkPolicy", 254),
}


def written(kind: str, **spec: Any) -> dict[str, Any]:
    return {**cluster_policy(kind, **spec), "metadata": {"name": "default"}}


async def realized(plane: ControlPlane, resource: Resource, reason: str) -> dict[str, Any]:
    """The condition, once it has the reason."""

    async def there() -> Any:
        conditions = ((await plane.json(resource.path("default"))).get("status") or {}).get("conditions")
        return conditions and conditions[0]["reason"] == reason and conditions[0]

    found: dict[str, Any] = await eventually(there, f"{resource.plural} says {reason}", ignoring=API_ERRORS)
    return found


async def test_each_kind_is_computed_and_says_where_it_is_in_force(tmp_path: Path) -> None:
    """Their definitions may come when the controller runs."""
    plane = ControlPlane(tmp_path)
    try:
        await plane.start_api()
        await plane.bootstrap()
        await plane.start_controller(featureGates=GATES)
        await plane.create(node("n1"), pod("a", "n1"), *apply.read([DEFINITIONS]))
        for kind, (resource, type, tier) in PLACES.items():

            async def made(kind: str = kind) -> bool:
                await plane.create(written(kind, ingress=[deny(name="nobody")]))
                return True

            await eventually(made, f"{kind} is served", ignoring=API_ERRORS)
            first = await realized(plane, resource, "Realizing")
            assert (first["type"], first["status"]) == ("Realized", "False")
            assert first["message"] == "In force on 0 of 1 Nodes"
            uid = (await plane.json(resource.path("default")))["metadata"]["uid"]
            computed = await plane.json(CP_NETWORK_POLICIES.path(uid), plane.direct)
            assert (computed["sourceRef"]["type"], computed["tierPriority"]) == (type, tier)
            await report(plane, uid, "n1", realizationFailure=True, message="no bridge")
            failed = await realized(plane, resource, "Failed")
            assert failed["message"].endswith('Failed Nodes count 1: "n1":"no bridge"')
            await report(plane, uid, "n1")
            assert (await realized(plane, resource, "Realized"))["status"] == "True"

        invalid = {"matchExpressions": [{"key": "team", "operator": "NotIn"}]}
        await plane.kube.patch(
            ADMIN_NETWORK_POLICIES.path("default"), {"spec": {"subject": {"namespaces": invalid}}}
        )
        condition = await realized(plane, ADMIN_NETWORK_POLICIES, "InvalidSpec")
        assert condition["message"].startswith("spec.subject.namespaces.matchExpressions[0]: operator notin")

        with pytest.raises(ApiError, match="Invalid CIDR format provided"):
            await plane.create(
                written(
                    "ClusterNetworkPolicy", egress=[{"action": "Deny", "to": [{"networks": ["10.0.0.0"]}]}]
                )
            )
        await plane.kube.delete(CLUSTER_NETWORK_POLICIES.path("default"))

        async def left() -> Any:
            found = (await plane.json(CP_NETWORK_POLICIES.path(), plane.direct))["items"]
            return {each["sourceRef"]["type"] for each in found} == set(PLACES) - {"ClusterNetworkPolicy"}

        await eventually(left, "the others are left", ignoring=API_ERRORS)
    finally:
        await plane.end()


async def test_a_policy_about_other_clusters_says_that_it_waits(tmp_path: Path) -> None:
    async with running(tmp_path) as plane:
        elsewhere = {"podSelector": {}, "scope": "ClusterSet"}
        spec = {
            **applied({"podSelector": {}}),
            "ingress": [{"action": "Drop", "from": [elsewhere], "name": "a"}],
        }
        services = [{"name": "web", "namespace": "x", "scope": "ClusterSet"}]
        spec["egress"] = [{"action": "Drop", "toServices": services, "name": "b"}]
        await plane.create(native("ClusterNetworkPolicy", "far", spec))
        document = await status(plane, CLUSTER_POLICIES.path("far"), "Realized", 0)
        realizable, waiting = document["status"]["conditions"]
        assert realizable["status"] == "True"
        assert (waiting["type"], waiting["status"]) == ("WaitingForMulticluster", "True")
        assert "drop all traffic from other clusters" in waiting["message"]
        assert waiting["message"].endswith("local one: spec.ingress[0].from[0], spec.egress[0].toServices[0]")
        del spec["egress"], spec["ingress"][0]["from"]
        await plane.kube.patch(CLUSTER_POLICIES.path("far"), {"spec": {**spec, "egress": None}})

        async def over() -> bool:
            found = (await plane.json(CLUSTER_POLICIES.path("far")))["status"]["conditions"]
            return [each["type"] for each in found] == ["Realizable"]

        await eventually(over, "it waits for nothing", ignoring=API_ERRORS)


async def test_the_status_names_a_peer_with_an_ignored_field(tmp_path: Path) -> None:
    async with running(tmp_path) as plane:
        peer = {"fqdn": "example.com", "podSelector": {}}
        spec = {**applied({"podSelector": {}}), "egress": [{"action": "Drop", "to": [peer], "name": "a"}]}
        await plane.create(native("ClusterNetworkPolicy", "mixed", spec))
        document = await status(plane, CLUSTER_POLICIES.path("mixed"), "Realized", 0)
        _, ignored = document["status"]["conditions"]
        assert (ignored["type"], ignored["status"]) == ("PeerFieldIgnored", "True")
        assert ignored["message"].startswith("spec.egress[0].to[0]: a selector beside an fqdn is ignored")

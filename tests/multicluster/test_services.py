"""Exporting and importing Services, against real API servers."""

from __future__ import annotations

import copy

import pytest

from apis.multicluster import names
from client.resources import (
    ENDPOINT_SLICES,
    NAMESPACES,
    RESOURCE_EXPORTS,
    RESOURCE_IMPORTS,
    SERVICE_EXPORTS,
    SERVICE_IMPORTS,
    SERVICES,
    VALIDATING_WEBHOOKS,
    Resource,
)
from tests.multicluster.clusters import HTTP, ClusterSet, reserved_port
from tests.support.waiting import eventually

pytestmark = pytest.mark.daemons

DNS = {"name": "dns", "port": 53, "protocol": "UDP"}
EAST, WEST = "10.1.1.5", "10.2.1.5"


async def test_every_member_imports_all_ports_and_properties_until_the_last_export_goes(
    clusters: ClusterSet,
) -> None:
    """Antrea once lost the port names, and could not reach an exported Service from its own cluster."""
    leader, east, west = clusters.all
    properties = {
        "ports": [{**HTTP, "appProtocol": "http"}, DNS],
        "sessionAffinity": "ClientIP",
        "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 10}},
        "internalTrafficPolicy": "Cluster",
        "trafficDistribution": "PreferClose",
    }
    service = await east.export("web", EAST, **properties)
    for member in clusters.members:
        await member.expect(SERVICE_IMPORTS, "web", "status.endpointSliceObjects", "Present")
        await member.expect_endpoints("web", EAST, port="dns")
        derived = await member.get(SERVICES, "antrea-mc-web", "spec")
        assert derived["sessionAffinityConfig"] == properties["sessionAffinityConfig"]
        spec = {"type": "ClusterSetIP", "ips": [derived["clusterIP"]], "ipFamilies": ["IPv4"], **properties}
        assert await member.get(SERVICE_IMPORTS, "web", "spec") == spec
        (found,) = await member.slices("web")
        assert {each["name"]: each["port"] for each in found["ports"]} == {"http": 8080, "dns": 8053}
        assert found["metadata"]["labels"][names.MCS_SOURCE_CLUSTER] == "east"
    for condition in ("Valid True Valid", "Ready True Exported", "Conflict False NoConflicts"):
        await east.expect_condition(SERVICE_EXPORTS, "web", condition)
    subset = {"addresses": [{"ip": service["spec"]["clusterIP"]}], "ports": [HTTP, DNS]}
    await leader.expect(RESOURCE_IMPORTS, "shop-web-endpoints", "spec.endpoints.subsets", [subset])
    await leader.expect(
        RESOURCE_IMPORTS,
        "shop-web-service",
        "spec.serviceImport.spec",
        {"type": "ClusterSetIP", "ports": [HTTP, DNS]},
    )

    await west.export("web", WEST, **properties)
    await west.expect(SERVICE_IMPORTS, "web", "status.clusters", [{"cluster": "east"}, {"cluster": "west"}])
    await east.delete(SERVICE_EXPORTS, "web")
    await west.expect_endpoints("web", WEST)
    assert await west.get(SERVICE_IMPORTS, "web", "spec") == spec
    await west.delete(SERVICE_EXPORTS, "web")
    for member in clusters.members:
        await member.expect_names(SERVICE_IMPORTS)
        await member.expect_names(SERVICES, "web")
        await member.expect_names(ENDPOINT_SLICES, "web")
    for resource in (RESOURCE_EXPORTS, RESOURCE_IMPORTS):
        await leader.expect_names(resource, "east-clusterinfo", "west-clusterinfo")


async def test_a_service_without_ready_pods_loses_its_endpoints_but_keeps_its_address(
    clusters: ClusterSet,
) -> None:
    leader, east, west = clusters.all
    await east.export("web", EAST)
    await west.expect_endpoints("web", EAST)
    before = await west.get(SERVICES, "antrea-mc-web")
    await east.set_endpoints("web", EAST, conditions={"ready": False})
    await west.expect_endpoints("web")
    await leader.expect(RESOURCE_IMPORTS, "shop-web-endpoints", "spec.endpoints", {})
    assert await west.get(SERVICES, "antrea-mc-web") == before


async def test_the_last_pods_are_imported_while_they_terminate(clusters: ClusterSet) -> None:
    leader, east, west = clusters.all

    async def conditions() -> list[dict[str, bool]]:
        return [each["conditions"] for part in await west.slices("web") for each in part["endpoints"]]

    terminating = {"ready": False, "serving": True, "terminating": True}
    await east.export("web", EAST)
    await east.set_endpoints("web", EAST, conditions=terminating)
    await eventually(conditions, equals=[terminating])
    await leader.expect(RESOURCE_IMPORTS, "shop-web-endpoints", "spec.endpoints", {})  # what Antrea imports
    await east.set_endpoints("web", EAST)
    await eventually(conditions, equals=[{"ready": True}])


async def test_the_oldest_export_wins_a_conflict_and_every_export_reports_it(clusters: ClusterSet) -> None:
    leader, east, west = clusters.all
    await east.export("web", EAST)
    await west.expect_endpoints("web", EAST)
    await west.export("web", WEST, ports=[{**HTTP, "port": 81}, DNS], clusterIP="None")
    for member in clusters.members:
        await member.expect_condition(
            SERVICE_EXPORTS, "web", "Conflict True PortConflict,TypeConflict", "from east"
        )
        await member.expect_endpoints("web", WEST, port="dns")
        await member.expect_endpoints("web", EAST)
        await member.expect(SERVICE_IMPORTS, "web", "spec.ports", [HTTP, DNS])
        await member.expect(SERVICE_IMPORTS, "web", "spec.type", "ClusterSetIP")
    await leader.expect_condition(RESOURCE_EXPORTS, "west-shop-web-service", "Failure False ConvergeFailure")

    await east.delete(SERVICE_EXPORTS, "web")
    await west.expect_condition(SERVICE_EXPORTS, "web", "Conflict False NoConflicts")
    await leader.expect_condition(RESOURCE_EXPORTS, "west-shop-web-service", "Succeeded True")
    await east.expect(SERVICES, "antrea-mc-web", "spec.clusterIP", "None")
    await east.expect(SERVICE_IMPORTS, "web", "spec.ips", None)


async def test_a_headless_service_with_the_longest_name_and_no_ports_carries_hostnames(
    clusters: ClusterSet,
) -> None:
    name = "d" * 63
    await clusters.east.export(name, ports=[], clusterIP="None")
    await clusters.east.set_endpoints(name, EAST, hostname="db-0", nodeName="node-1")
    for member, node in ((clusters.east, {"nodeName": "node-1"}), (clusters.west, {})):
        await member.expect_endpoints(name, EAST, port="")
        expected = {"addresses": [EAST], "conditions": {"ready": True}, "hostname": "db-0", **node}
        assert (await member.slices(name))[0]["endpoints"] == [expected]
        await member.expect_condition(SERVICE_IMPORTS, name, "Ready True Ready")
        await member.expect(SERVICE_IMPORTS, name, "spec.type", "Headless")


async def test_exported_labels_follow_the_export_and_local_ones_stay(clusters: ClusterSet) -> None:
    east, west = clusters.members
    await east.export("web")
    await east.patch(
        SERVICE_EXPORTS, "web", spec={"exportedLabels": {"a": "1"}, "exportedAnnotations": {"b": "2"}}
    )
    await west.expect(SERVICE_IMPORTS, "web", "metadata.annotations.b", "2")
    await west.patch(SERVICE_IMPORTS, "web", metadata={"labels": {"own": "yes"}})
    await west.expect(SERVICE_IMPORTS, "web", "metadata.labels", {"a": "1", "own": "yes"})
    await east.patch(SERVICE_EXPORTS, "web", spec=None)
    await west.expect(SERVICE_IMPORTS, "web", "metadata.labels", {"own": "yes"})
    await west.expect(SERVICE_IMPORTS, "web", "metadata.annotations", {names.IMPORTED_SERVICE: "true"})


async def test_an_invalid_service_export_says_why(clusters: ClusterSet) -> None:
    east = clusters.east
    await east.create(SERVICES, "alias", spec={"type": "ExternalName", "externalName": "example.com"})
    await east.export("web")
    for name, reason in (
        ("none", "NoService"),
        ("alias", "InvalidServiceType"),
        ("antrea-mc-web", "ImportedService"),
    ):
        await east.create(SERVICE_EXPORTS, name)
        await east.expect_condition(SERVICE_EXPORTS, name, f"Valid False {reason}")
    await east.patch(SERVICE_EXPORTS, "web", spec={"exportedLabels": {"a b": ""}})
    await east.expect_condition(SERVICE_EXPORTS, "web", "Valid False InvalidSpec", "'a b'")
    await east.expect_names(SERVICE_IMPORTS)


async def test_an_ambiguous_name_passes_on_and_an_import_waits_for_its_namespace(
    clusters: ClusterSet,
) -> None:
    east, west = map(copy.copy, clusters.members)
    east.namespace = west.namespace = "shop-a"
    await clusters.east.export("a-b", EAST)
    await clusters.west.expect_endpoints("a-b", EAST)
    await east.create(NAMESPACES, "shop-a")
    await east.export("b", "10.1.1.6")
    await east.expect_condition(SERVICE_EXPORTS, "b", "Valid False NameTaken", "shop/a-b")
    await clusters.east.delete(SERVICE_EXPORTS, "a-b")
    await east.expect_endpoints("b", "10.1.1.6")
    await west.create(NAMESPACES, "shop-a")
    await west.expect_endpoints("b", "10.1.1.6")
    await east.delete(SERVICE_EXPORTS, "b")
    await west.expect_names(SERVICES)


async def test_a_users_service_is_left_alone_and_deleted_imports_come_back(clusters: ClusterSet) -> None:
    east, west = clusters.members
    own = await west.create(SERVICES, "antrea-mc-web", spec={"ports": [DNS]})
    await east.export("web", EAST)
    await west.expect_condition(SERVICE_IMPORTS, "web", "Ready False Pending", "belongs to another Service")
    await west.expect_endpoints("web", EAST)
    assert "kubernetes.io/service-name" not in (await west.slices("web"))[0]["metadata"]["labels"]
    assert await west.get(SERVICES, "antrea-mc-web") == own
    for resource, name in ((SERVICES, "antrea-mc-web"), (ENDPOINT_SLICES, ""), (SERVICE_IMPORTS, "web")):
        await west.delete(resource, name)
        await west.expect_condition(SERVICE_IMPORTS, "web", "Ready True Ready")
        await west.expect_endpoints("web", EAST)


async def test_a_service_that_antrea_has_imported_keeps_its_address(clusters: ClusterSet) -> None:
    west, endpoints = clusters.west, Resource("", "v1", "endpoints")
    await west.stop()
    await clusters.announce("north", "10.103.0.0/16", "192.168.3.1")
    await clusters.export_as("north", "web", "10.103.0.9")
    marked = {"annotations": {names.IMPORTED_SERVICE: "true"}}
    for name in ("stale", "web"):
        service = await west.create(SERVICES, f"antrea-mc-{name}", marked, spec={"ports": [HTTP]})
    for name in ("stale", "web", "of-other-software"):
        await west.create(SERVICE_IMPORTS, name, spec={"type": "ClusterSetIP", "ports": [HTTP]})
    await west.create(endpoints, "antrea-mc-web", marked)
    west.start()
    await west.expect_endpoints("web", "10.103.0.9")
    await west.expect(SERVICE_IMPORTS, "web", "spec.ips", [service["spec"]["clusterIP"]])
    await west.expect_names(endpoints)
    await west.expect_names(SERVICES, "antrea-mc-web")
    await west.expect_names(SERVICE_IMPORTS, "web", "of-other-software")


async def test_local_endpoints_are_preferred_while_there_are_any(clusters: ClusterSet) -> None:
    east, west = clusters.members
    await east.export("web", EAST)
    await west.export("web", WEST)
    for member, resource, own in ((east, SERVICE_EXPORTS, EAST), (west, SERVICE_IMPORTS, WEST)):
        await member.expect_endpoints("web", EAST, WEST)
        await member.patch(resource, "web", metadata={"annotations": {names.AFFINITY: "local"}})
        await member.expect_endpoints("web", own)
    await east.set_endpoints("web")
    await east.expect_endpoints("web", WEST)


async def test_bad_exports_harm_no_other_member(clusters: ClusterSet) -> None:
    leader, east, west = clusters.all
    await clusters.export_as("bad1", "web", "10.103.0.9", ports=[{"name": "NO GOOD", "port": 70000}])
    await clusters.export_as("bad2", "web", "x", annotations={names.SERVICE_DETAILS: "[" * 5000})
    await leader.create(RESOURCE_EXPORTS, "empty")
    for kind in ("Service", "Endpoints", "ClusterInfo"):
        await leader.create(RESOURCE_EXPORTS, kind.lower(), spec={"kind": kind, "clusterID": "bad3"})
    await east.export("web", EAST)
    await clusters.announce("north", "10.103.0.0/16", "192.168.3.1")
    await clusters.export_as("north", "web", "10.103.0.9", WEST, "10.1.1.99", "192.168.2.1", "203.0.113.1")
    await west.expect_endpoints("web", EAST, "10.103.0.9")
    await west.expect_condition(SERVICE_IMPORTS, "web", "Ready True Ready", "north has endpoints outside")
    await leader.expect_condition(RESOURCE_EXPORTS, "bad1-shop-web-service", "Failure False ConvergeFailure")
    await leader.expect_condition(RESOURCE_EXPORTS, "east-shop-web-endpoints", "Succeeded True")


async def test_pod_ip_mode_exports_pods_and_needs_no_gateway(clusters: ClusterSet) -> None:
    leader, east, _ = clusters.all
    east.config.endpoint_ip_type = "PodIP"
    await east.restart()
    await east.export("web", EAST)
    subset = {"addresses": [{"ip": EAST}], "ports": [{**HTTP, "port": 8080}]}
    await leader.expect(RESOURCE_EXPORTS, "east-shop-web-endpoints", "spec.endpoints.subsets", [subset])
    await clusters.export_as("north", "web", "10.3.1.5", "10.1.1.99", WEST)
    await east.expect_endpoints("web", EAST, "10.3.1.5")


async def test_an_export_that_the_leader_does_not_admit_says_why(clusters: ClusterSet) -> None:
    """A webhook that is down stands in for a used-up ResourceQuota, which the lab's API lacks."""
    leader, east, _ = clusters.all
    rule = {
        "operations": ["CREATE"],
        "apiGroups": ["*"],
        "apiVersions": ["*"],
        "resources": ["resourceexports"],
    }
    with reserved_port() as closed:
        webhook = {
            "name": "full.example.com",
            "clientConfig": {"url": f"https://{closed}"},
            "rules": [rule],
            "failurePolicy": "Fail",
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        body = {"metadata": {"name": "full"}, "webhooks": [webhook]}
        await leader.client.create(VALIDATING_WEBHOOKS.path(), body)
        try:
            await east.export("web", EAST)
            await east.expect_condition(SERVICE_EXPORTS, "web", "Ready False Failed", "full.example.com")
        finally:
            await leader.client.delete(VALIDATING_WEBHOOKS.path("full"))
    await east.expect_condition(SERVICE_EXPORTS, "web", "Ready True Exported")

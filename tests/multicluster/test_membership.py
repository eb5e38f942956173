"""Joining, leaving, gateways, and outages of members and of the leader."""

from __future__ import annotations

import asyncio
import base64

import msgspec
import pytest

from apis.multicluster import details, guarded, names, stretched
from client.resources import (
    CLUSTER_INFO_IMPORTS,
    CLUSTER_SETS,
    ENDPOINT_SLICES,
    GATEWAYS,
    MEMBER_CLUSTER_ANNOUNCES,
    NODES,
    RESOURCE_EXPORTS,
    RESOURCE_IMPORTS,
    SECRETS,
    SERVICE_CIDRS,
    SERVICE_EXPORTS,
    SERVICE_IMPORTS,
    SERVICES,
)
from multicluster.leader import members
from runtime import health
from runtime.clock import stamp
from tests.multicluster.clusters import Cluster, ClusterSet, expect

pytestmark = pytest.mark.daemons

EAST, WEST = "10.1.1.5", "10.2.1.5"


async def export_from_both(clusters: ClusterSet) -> None:
    await clusters.east.export("web", EAST)
    await clusters.west.export("web", WEST)
    for member in clusters.members:
        await member.expect_endpoints("web", EAST, WEST)
        await member.expect(
            SERVICE_IMPORTS, "web", "status.clusters", [{"cluster": "east"}, {"cluster": "west"}]
        )


async def expect_nothing_imported(member: Cluster) -> None:
    for resource in (CLUSTER_INFO_IMPORTS, GATEWAYS, SERVICE_IMPORTS):
        await member.expect_names(resource)
    for resource in (SERVICES, ENDPOINT_SLICES, SERVICE_EXPORTS):
        await member.expect_names(resource, "web")


async def annotate(member: Cluster, node: str, value: str) -> None:
    await member.patch(NODES, node, metadata={"annotations": {names.GATEWAY: value}})


async def expect_guarded(west: Cluster, reason: str, ranges: str = '["10.1.1.0/24","10.101.0.0/16"]') -> None:
    name = "east-clusterinfo"
    await west.expect_condition(CLUSTER_INFO_IMPORTS, name, f"Accepted False {reason}")
    await west.expect(CLUSTER_INFO_IMPORTS, name, f"metadata.annotations.{guarded.ANNOTATION}", ranges)


async def expect_gateways(clusters: ClusterSet, *ips: str) -> None:
    await clusters.west.expect(
        CLUSTER_INFO_IMPORTS, "east-clusterinfo", "spec.gatewayInfos", [{"gatewayIP": ip} for ip in ips]
    )


async def test_leaving_leaves_nothing_behind_and_joining_again_restores_everything(
    clusters: ClusterSet,
) -> None:
    leader, east, west = clusters.all
    await export_from_both(clusters)
    await west.delete(CLUSTER_SETS, "set")
    await expect_nothing_imported(west)
    await leader.expect_names(MEMBER_CLUSTER_ANNOUNCES, "member-announce-from-east")
    await leader.expect_names(
        RESOURCE_EXPORTS, "east-clusterinfo", "east-shop-web-service", "east-shop-web-endpoints"
    )
    await east.expect_names(CLUSTER_INFO_IMPORTS)
    await east.expect_endpoints("web", EAST)
    await west.expect(SERVICE_EXPORTS, "web", "status.conditions", None)

    await west.join(leader.api)
    await leader.expect(CLUSTER_SETS, "set", "status.readyClusters", 2)
    for member in clusters.members:
        await member.expect_endpoints("web", EAST, WEST)

    await west.stop()
    await west.delete(CLUSTER_SETS, "set")
    west.start()
    await expect_nothing_imported(west)


async def test_restarts_rewrite_nothing_and_importing_goes_on(clusters: ClusterSet) -> None:
    """Antrea once stopped importing after the leader's restart, and its startup cleanup deleted imports."""
    leader, east, west = clusters.all
    await export_from_both(clusters)
    await leader.expect_condition(RESOURCE_EXPORTS, "west-shop-web-service", "Succeeded True")

    async def objects() -> list[object]:
        return [
            await west.slices("web"),
            await west.get(SERVICES, "antrea-mc-web"),
            await west.get(GATEWAYS, "node-1"),
            await west.get(SERVICE_IMPORTS, "web"),
            await leader.get(RESOURCE_EXPORTS, "west-shop-web-service"),
            await leader.get(RESOURCE_EXPORTS, "west-clusterinfo"),
        ]

    await east.export("old", EAST)
    await west.expect_endpoints("old", EAST)
    before = await objects()
    for cluster in clusters.all:
        await cluster.stop()
    await east.delete(SERVICE_EXPORTS, "old")
    for cluster in clusters.all:
        cluster.start()
    await east.export("new", EAST)
    await west.expect_endpoints("new", EAST)
    await west.expect_names(SERVICE_IMPORTS, "web", "new")
    await leader.expect(RESOURCE_IMPORTS, "shop-new-service", "spec.kind", "ServiceImport")
    await leader.expect(RESOURCE_IMPORTS, "shop-old-service", "spec", None)
    assert await objects() == before


async def test_without_the_leader_a_restarted_member_keeps_its_imports_and_fails_over(
    clusters: ClusterSet,
) -> None:
    leader, east, west = clusters.all
    await export_from_both(clusters)
    service = await east.get(SERVICES, "antrea-mc-web")
    await asyncio.to_thread(leader.api.stop)
    try:
        await east.report("node-1", ["node-1"], west=False)
        await east.expect_endpoints("web", EAST)
        await east.restart()
        await east.expect_condition(CLUSTER_SETS, "set", "Ready False", "Disconnected from leader")
        await east.set_endpoints("web", "10.1.1.6")
        await east.expect_endpoints("web", "10.1.1.6")
        await east.report("node-1", ["node-1"], west=True)
        await east.expect_endpoints("web", "10.1.1.6", WEST)
        await east.add_node(2)
        await east.expect_names(GATEWAYS, "node-1", "node-2")
        await east.expect_condition(CLUSTER_INFO_IMPORTS, "west-clusterinfo", "Accepted True Direct")
        await west.delete(CLUSTER_SETS, "set")
        await expect_nothing_imported(west)
    finally:
        await asyncio.to_thread(leader.api.start)
    await east.expect_condition(CLUSTER_SETS, "set", "Ready True")
    await expect(lambda: leader.list_names(MEMBER_CLUSTER_ANNOUNCES), {"member-announce-from-east"}, 60)
    await east.expect_endpoints("web", "10.1.1.6")
    assert await east.get(SERVICES, "antrea-mc-web") == service


async def test_a_bad_token_is_named_and_a_new_one_needs_no_restart(clusters: ClusterSet) -> None:
    east = clusters.east
    good = await east.get(SECRETS, "token", "data")
    await east.patch(SECRETS, "token", data={"token": None})
    await east.restart()

    async def reports(text: str) -> bool:
        return text in str(await east.get(CLUSTER_SETS, "set", "status"))

    await expect(lambda: reports("kube-system/token needs a valid token"), True)
    await east.patch(SECRETS, "token", data={"token": base64.b64encode(b"wrong").decode()})
    await expect(lambda: reports("HTTP 401"), True)
    await east.patch(SECRETS, "token", data=good)
    await east.expect_condition(CLUSTER_SETS, "set", "Ready True")


async def test_a_silent_member_is_reported_and_removed_only_after_a_grace_period(
    clusters: ClusterSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader, name = clusters.leader, "member-announce-from-north"
    await leader.stop()
    await leader.create(
        MEMBER_CLUSTER_ANNOUNCES,
        name,
        {"annotations": {names.HEARTBEAT: "2020-01-01T00:00:00Z"}},
        clusterID="north",
    )
    await clusters.announce("north", "10.103.0.0/16", "192.168.3.1")
    leader.start()
    await leader.expect_condition(CLUSTER_SETS, "set", "Ready False NoReadyCluster")
    await leader.expect(RESOURCE_IMPORTS, "north-clusterinfo", "spec.clusterinfo.clusterID", "north")
    assert await leader.get(CLUSTER_SETS, "set", "status", "totalClusters") == 3
    monkeypatch.setattr(members, "GRACE_SECONDS", 0.1)
    await leader.restart()
    await leader.expect_names(RESOURCE_EXPORTS, "east-clusterinfo", "west-clusterinfo")
    await leader.expect_condition(CLUSTER_SETS, "set", "Ready True")


async def test_the_elected_gateway_changes_only_when_it_fails(clusters: ClusterSet) -> None:
    east, west = clusters.members
    await export_from_both(clusters)
    await east.add_node(2, {names.GATEWAY: "", names.GATEWAY_IP: "203.0.113.2"})
    await east.add_node(3, {names.GATEWAY: "true", names.GATEWAY_IP: "nonsense"})
    await east.add_node(4, {})
    await expect_gateways(clusters, "192.168.1.1", "203.0.113.2")

    await east.report("node-1", ["node-1", "node-2"], west=True)  # its last report
    await east.report("node-2", ["node-2"], west=False)
    await expect_gateways(clusters, "203.0.113.2", "192.168.1.1")
    await east.expect(GATEWAYS, "node-1", f"metadata.annotations.{names.ELECTED}", None)
    await east.expect_endpoints("web", EAST)
    await east.expect_condition(CLUSTER_INFO_IMPORTS, "west-clusterinfo", "Reachable False ProbesUnanswered")

    await east.report("node-2", ["node-1", "node-2"], west=False)
    await east.restart()
    await east.expect_endpoints("web", EAST, WEST)
    await east.patch(GATEWAYS, "node-2", wireGuard={"publicKey": "key"})
    await west.expect(CLUSTER_INFO_IMPORTS, "east-clusterinfo", "spec.wireGuard.publicKey", "key")

    not_ready = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
    await east.client.patch(NODES.path("node-2", subresource="status"), not_ready)
    await expect_gateways(clusters, "192.168.1.1")
    await east.delete(NODES, "node-1")
    await west.expect_endpoints("web", WEST)
    await west.expect_condition(SERVICE_IMPORTS, "web", "Ready True Ready", "east has no Gateway")


async def test_only_the_annotation_false_removes_a_ready_gateway(clusters: ClusterSet) -> None:
    east = clusters.east
    drained = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}
    await east.patch(NODES, "node-1", spec={"unschedulable": True, "taints": [drained]})
    await east.add_node(2, {names.GATEWAY: "no"})
    await east.expect_names(GATEWAYS, "node-1", "node-2")
    problem = f"node-2 has {names.GATEWAY}='no', which counts as true"
    await east.expect_condition(CLUSTER_SETS, "set", "GatewaysValid False InvalidConfiguration", problem)
    await annotate(east, "node-2", "false")
    await east.expect_names(GATEWAYS, "node-1")

    async def types() -> list[str]:
        return [each["type"] for each in await east.get(CLUSTER_SETS, "set", "status", "conditions")]

    await expect(types, ["Ready"])


async def test_a_member_without_a_gateway_keeps_its_ranges_until_it_leaves(clusters: ClusterSet) -> None:
    east, west = clusters.members
    await annotate(east, "node-1", "false")
    await expect_guarded(west, "NoGateway")
    await west.restart()
    await clusters.announce("north", "10.1.0.0/16", "192.168.3.1")
    await west.expect_condition(CLUSTER_INFO_IMPORTS, "north-clusterinfo", "Accepted False RangeOverlap")
    await expect_guarded(west, "NoGateway")
    await annotate(east, "node-1", "true")
    await west.expect_condition(CLUSTER_INFO_IMPORTS, "east-clusterinfo", "Accepted True Direct")
    await east.delete(NODES, "node-1")
    await expect_guarded(west, "NoGateway")
    await east.delete(CLUSTER_SETS, "set")
    await west.expect_names(CLUSTER_INFO_IMPORTS, "north-clusterinfo")


async def test_an_import_shows_that_a_local_gateway_or_its_key_is_missing(clusters: ClusterSet) -> None:
    east, name = clusters.east, "west-clusterinfo"

    async def is_disconnected() -> bool:
        imported = msgspec.convert(await east.get(CLUSTER_INFO_IMPORTS, name), stretched.ClusterInfoImport)
        found = imported.disconnected()
        return bool(found and found.has(WEST))

    await east.expect_condition(CLUSTER_INFO_IMPORTS, name, "Accepted True Direct")
    await expect(is_disconnected, False)
    await annotate(east, "node-1", "false")
    await east.expect_condition(CLUSTER_INFO_IMPORTS, name, "Reachable False NoTunnel", "No local Gateway")
    assert await is_disconnected()
    await annotate(east, "node-1", "true")
    await expect(is_disconnected, False)

    report = details.encode(details.GatewayReport(encryption="wireGuard", time=stamp()))
    for member in clusters.members:
        await member.expect(GATEWAYS, "node-1", "kind", "Gateway")
        await member.patch(GATEWAYS, "node-1", metadata={"annotations": {names.GATEWAY_REPORT: report}})
    await east.expect_condition(CLUSTER_INFO_IMPORTS, name, "Reachable False NoTunnel", "no WireGuard key")
    assert await is_disconnected()
    await clusters.west.patch(GATEWAYS, "node-1", wireGuard={"publicKey": "A" * 43 + "="})
    await expect(is_disconnected, False)


async def test_pod_endpoints_use_the_underlay_only_after_the_import_is_deleted(clusters: ClusterSet) -> None:
    east, west = clusters.members
    for member in clusters.members:
        member.config.endpoint_ip_type = "PodIP"
        await member.restart()
    await export_from_both(clusters)
    await annotate(east, "node-1", "false")
    await expect_guarded(west, "NoGateway")
    await west.expect_endpoints("web", WEST)
    await west.delete(CLUSTER_INFO_IMPORTS, "east-clusterinfo")
    await west.expect_endpoints("web", EAST, WEST)
    await west.expect_names(CLUSTER_INFO_IMPORTS)


async def test_the_service_range_comes_from_the_service_cidr_object(clusters: ClusterSet) -> None:
    """Since Kubernetes 1.33, no error message names the range."""
    east = clusters.east
    await east.create(SERVICE_CIDRS, "kubernetes", spec={"cidrs": ["fd00::/112", "10.101.0.0/17"]})
    east.config.service_cidr, east.config.gateway_ip_precedence = "", "public"
    await east.restart()
    await east.expect(GATEWAYS, "node-1", "serviceCIDR", "10.101.0.0/17")
    await expect_gateways(clusters, "198.18.1.1")


async def test_overlapping_pods_are_translated_and_other_tunnels_refused(clusters: ClusterSet) -> None:
    east, west = clusters.members
    service = await east.export("web", EAST)
    east.config.pod_cidrs = ["10.1.0.0/16", "10.2.0.0/16"]
    await east.restart()
    await west.expect_condition(
        CLUSTER_INFO_IMPORTS, "east-clusterinfo", "Accepted True Translated", "10.2.0.0/16"
    )
    await west.expect(CLUSTER_INFO_IMPORTS, "east-clusterinfo", "spec.podCIDRs", None)
    await west.expect_endpoints("web", service["spec"]["clusterIP"])
    await east.report("node-1", ["node-1"], "vxlan")
    await west.report("node-1", ["node-1"])
    await west.expect_condition(
        CLUSTER_INFO_IMPORTS, "east-clusterinfo", "Accepted False TunnelMismatch", "vxlan"
    )
    await west.expect_endpoints("web")
    await expect_guarded(west, "TunnelMismatch", '["10.101.0.0/16"]')


async def test_an_older_member_cannot_take_a_range_that_is_in_use(clusters: ClusterSet) -> None:
    leader, east, _ = clusters.all
    for number, name in enumerate(("north", "south"), 3):
        await clusters.announce(name, f"10.10{number}.0.0/16", f"192.168.{number}.1")
        await east.expect_condition(CLUSTER_INFO_IMPORTS, f"{name}-clusterinfo", "Accepted True Translated")
    await east.stop()
    await leader.patch(
        RESOURCE_EXPORTS, "north-clusterinfo", spec={"clusterInfo": {"serviceCIDR": "10.104.0.0/24"}}
    )
    await clusters.announce("bad", "nonsense", "192.168.5.1")
    east.start()
    overlap = "10.104.0.0/24 of cluster north overlaps 10.104.0.0/16 (cluster south)"
    await east.expect_condition(
        CLUSTER_INFO_IMPORTS, "north-clusterinfo", "Accepted False RangeOverlap", overlap
    )
    await east.expect_condition(
        CLUSTER_INFO_IMPORTS, "bad-clusterinfo", "Accepted False InvalidExport", "nonsense"
    )
    await east.expect_condition(CLUSTER_INFO_IMPORTS, "south-clusterinfo", "Accepted True Translated")
    await leader.delete(RESOURCE_EXPORTS, "south-clusterinfo")
    await east.expect_condition(CLUSTER_INFO_IMPORTS, "north-clusterinfo", "Accepted True Translated")


async def test_a_public_range_is_a_warning_until_allowed_peer_cidrs_decides(clusters: ClusterSet) -> None:
    east, west = clusters.members
    await west.stop()

    async def warnings() -> list[bool]:
        found = [each for each in health.findings() if each.component == "mc-ranges"]
        return ["north claims the public addresses 11.0.0.0/8" in each.cause for each in found]

    await clusters.announce("north", "11.0.0.0/8", "192.168.3.1")
    await expect(warnings, [True])
    east.config.allowed_peer_cidrs = ["10.0.0.0/8"]
    await east.restart()
    await east.expect_condition(
        CLUSTER_INFO_IMPORTS, "north-clusterinfo", "Accepted False RangeOverlap", "allowedPeerCIDRs"
    )
    annotations = await east.get(CLUSTER_INFO_IMPORTS, "north-clusterinfo", "metadata", "annotations")
    assert guarded.decode(annotations) == (), "the refused range is not dropped either"
    await east.expect_condition(CLUSTER_INFO_IMPORTS, "west-clusterinfo", "Accepted True Direct")
    east.config.allowed_peer_cidrs.append("11.0.0.0/8")
    await east.restart()
    await east.expect_condition(CLUSTER_INFO_IMPORTS, "north-clusterinfo", "Accepted True Translated")
    assert await warnings() == []


async def test_a_member_that_leaves_before_it_has_a_finalizer_loses_its_exports(clusters: ClusterSet) -> None:
    leader, name = clusters.leader, "member-announce-from-north"
    await leader.create(MEMBER_CLUSTER_ANNOUNCES, name, clusterID="north")
    await clusters.announce("north", "10.103.0.0/16", "192.168.3.1")
    await leader.expect(CLUSTER_SETS, "set", "status.totalClusters", 3)
    await leader.expect(RESOURCE_IMPORTS, "north-clusterinfo", "spec.kind", "ClusterInfo")
    await leader.delete(MEMBER_CLUSTER_ANNOUNCES, name)
    await leader.expect_names(RESOURCE_EXPORTS, "east-clusterinfo", "west-clusterinfo")

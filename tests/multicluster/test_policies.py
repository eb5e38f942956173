"""Label identities and replicated policies, between a leader and two members."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import yaml

import openapi
from apis.kubernetes.enforcement import ANNOTATION as ENFORCEMENT
from apis.kubernetes.enforcement import OPEN_CONNECTIONS
from apis.multicluster import names
from apis.multicluster.identities import label_hash
from client import resources as r
from lab import bootstrap, pods
from multicluster.leader.identity_pool import BLOCK, CONFIG_MAP, REUSE_SECONDS, IdentityPool
from multicluster.member import policies
from multicluster.store import Document
from runtime import health
from tests.multicluster.clusters import Cluster, ClusterSet, expect

pytestmark = pytest.mark.daemons

SHOP = "ns:kubernetes.io/metadata.name=shop"
IMPORT, COPY = "deny-antreaclusternetworkpolicy", "antrea-mc-deny"
SPEC = {"priority": 1, "appliedTo": [{"podSelector": {}}], "ingress": [{"action": "Drop"}]}


@pytest.fixture
async def stretched(clusters: ClusterSet) -> AsyncIterator[ClusterSet]:
    directory = Path(openapi.__file__).parent / "crds"
    crds = [
        yaml.safe_load((directory / f"{name}.yaml").read_text())
        for name in ("tiers", "clusternetworkpolicies")
    ]
    for member in clusters.members:
        await bootstrap.install(member.client, crds)
    await clusters.leader.delete(r.CONFIG_MAPS, CONFIG_MAP)
    for cluster in clusters.all:
        cluster.config.enable_stretched_network_policy = True
        await cluster.restart()
    yield clusters
    for member in clusters.members:
        await member.stop()
        for resource in (r.LABEL_IDENTITIES, r.CLUSTER_POLICIES, r.TIERS):
            await member.delete(resource, "")


async def add_pod(cluster: Cluster, name: str, **labels: str) -> None:
    await cluster.client.create(cluster.path(r.PODS), pods.pod(f"shop/{name}", labels, ()))


async def expect_identities(cluster: Cluster, expected: dict[str, int]) -> None:
    async def read() -> dict[str, int]:
        items = await cluster.get(r.LABEL_IDENTITIES, "", "items")
        return {each["spec"]["label"].removeprefix(SHOP): each["spec"]["id"] for each in items}

    await expect(read, expected)


async def test_identities_follow_pods_and_survive_restarts(stretched: ClusterSet) -> None:
    leader, east, west = stretched.all
    await add_pod(east, "bare")
    await expect_identities(west, {"&pod:": 1})
    await add_pod(west, "bare")
    await add_pod(east, "web", app="web")
    await expect_identities(west, {"&pod:": 1, "&pod:app=web": 2})
    name = label_hash(f"{SHOP}&pod:")
    await leader.expect(r.RESOURCE_EXPORTS, f"west-{name}", "spec.kind", "LabelIdentity")
    await east.delete(r.PODS, "")
    await expect_identities(east, {"&pod:": 1})

    # A restart deletes nothing that is in use, and does not reuse the released highest ID.
    uid = await east.get(r.LABEL_IDENTITIES, name, "metadata", "uid")
    for cluster in stretched.all:
        await cluster.restart()
    await add_pod(east, "db", app="db")
    await expect_identities(east, {"&pod:": 1, "&pod:app=db": BLOCK + 1})
    assert await east.get(r.LABEL_IDENTITIES, name, "metadata", "uid") == uid

    await leader.delete(r.RESOURCE_IMPORTS, name)
    await leader.expect(r.RESOURCE_IMPORTS, name, "spec.labelIdentity.id", 1)
    await east.patch(r.NAMESPACES, "shop", metadata={"labels": {"team": "a"}})
    await expect_identities(west, {"&pod:": 1, ",team=a&pod:app=db": BLOCK + 2})

    await east.delete(r.CLUSTER_SETS, "set")
    await expect_identities(east, {})
    await expect_identities(west, {"&pod:": 1})
    await east.join(leader.api)
    await expect_identities(east, {"&pod:": 1, ",team=a&pod:app=db": BLOCK + 3})


async def test_an_id_is_reused_only_after_all_members_were_connected_long_enough(
    clusters: ClusterSet,
) -> None:
    await clusters.leader.delete(r.CONFIG_MAPS, CONFIG_MAP)
    now = 0.0
    pool = IdentityPool(clusters.leader.client, names.LEADER_NAMESPACE, lambda: now)
    pool.adopt("stored", 2)
    pool.adopt("duplicate", 2)
    assert [await pool.allocate(each) for each in ("stored", "duplicate")] == [2, 3]
    pool.set_all_connected(True)
    pool.release("stored")
    now += REUSE_SECONDS - 1
    assert await pool.allocate("too-early") == 4
    pool.set_all_connected(False)
    now += REUSE_SECONDS
    pool.set_all_connected(True)
    assert await pool.allocate("after-a-partition") == 5
    now += REUSE_SECONDS
    assert [await pool.allocate(each) for each in "abc"] == [1, 2, 6]


async def export_policy(leader: Cluster, name: str, spec: Document) -> None:
    payload = {"kind": names.KIND_POLICY, "name": "deny", "clusterNetworkPolicy": spec}
    await leader.create(r.RESOURCE_EXPORTS, name, {"finalizers": [names.EXPORT_FINALIZER]}, spec=payload)


async def expect_reports(leader: Cluster, **expected: str) -> None:
    """Wait for each cluster's error message; an empty one means success."""

    async def read() -> dict[str, str]:
        entries = await leader.get(r.RESOURCE_IMPORTS, IMPORT, "status", "clusterStatuses") or ()
        return {each["clusterID"]: each["conditions"][0].get("message", "") for each in entries}

    await expect(read, expected)


async def set_phase(member: Cluster, phase: str, *conditions: Document) -> None:
    status = {"phase": phase, "observedGeneration": 1, "conditions": conditions}
    await member.client.patch(r.CLUSTER_POLICIES.path(COPY, "", "status"), {"status": status})


async def expect_disconnected(member: Cluster, text: str) -> None:
    await member.expect_condition(r.CLUSTER_SETS, "set", "Ready False PoliciesNotRealized", text)
    assert await member.list_names(r.CLUSTER_INFO_IMPORTS) == set()


async def test_a_joining_member_waits_until_every_node_has_realized_its_policies(
    stretched: ClusterSet, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader, east, west = stretched.all
    for member in stretched.members:
        await member.stop()
        await member.delete(r.CLUSTER_INFO_IMPORTS, "")
    await east.create(r.TIERS, "application", spec={"priority": 250})
    await export_policy(leader, "first", SPEC)
    await leader.expect(r.RESOURCE_IMPORTS, IMPORT, "spec.name", "deny")

    monkeypatch.setattr(policies, "REALIZE_SECONDS", 3600)
    east.start()
    await expect_reports(leader, east="")
    await set_phase(east, "Realizing")
    await expect_disconnected(east, f"some Nodes have not realized {COPY}")
    await set_phase(east, "Realized")
    await east.expect_names(r.CLUSTER_INFO_IMPORTS, "west-clusterinfo")

    monkeypatch.setattr(policies, "REALIZE_SECONDS", 0)
    west.start()
    await expect_disconnected(west, "Tier application does not exist")
    await west.create(r.TIERS, "application", spec={"priority": 250})
    await expect_disconnected(west, f"{COPY} is Pending")
    await set_phase(west, "Realizing", {"type": "RealizationFailure", "status": "True"})
    await expect_disconnected(west, f"{COPY} is Failed")
    await set_phase(west, "Realizing")
    await expect_disconnected(west, f"some Nodes have not realized {COPY}")
    [finding] = (each for each in health.findings() if each.component == "mc-policies")
    assert "delete Nodes that no longer run" in finding.cause
    await set_phase(west, "Realized")
    await west.expect_names(r.CLUSTER_INFO_IMPORTS, "east-clusterinfo")
    await west.expect_condition(r.CLUSTER_SETS, "set", "Ready True")


async def test_replication_reports_each_cluster_and_retries(stretched: ClusterSet) -> None:
    leader, east, west = stretched.all
    await west.create(r.TIERS, "application", spec={"priority": 250})
    await west.create(r.CLUSTER_POLICIES, COPY, spec=SPEC | {"priority": 9})
    await export_policy(leader, "first", SPEC)
    missing = "ACNP Tier {} does not exist in importing cluster east"
    taken = f"ACNP {COPY} already exists in importing cluster west: rename one of them"
    await expect_reports(leader, east=missing.format("application"), west=taken)
    assert await west.get(r.CLUSTER_POLICIES, COPY, "spec", "priority") == 9

    async def unreported() -> set[str]:
        items = await leader.get(r.EVENTS, "", "items")
        messages = {each["message"] for each in items if each["reason"] == "ACNPImportFailed"}
        return {missing.format("application"), taken} - messages

    await expect(unreported, set())
    await east.create(r.TIERS, "application", spec={"priority": 250})
    await west.delete(r.CLUSTER_POLICIES, COPY)
    await expect_reports(leader, east="", west="")

    await east.patch(r.CLUSTER_POLICIES, COPY, spec={"priority": 7})
    await east.expect(r.CLUSTER_POLICIES, COPY, "spec.priority", 1)
    for key, value in ((ENFORCEMENT, "audit"), (OPEN_CONNECTIONS, "end")):
        await leader.patch(r.RESOURCE_EXPORTS, "first", metadata={"annotations": {key: value}})
        await east.expect(r.CLUSTER_POLICIES, COPY, f"metadata.annotations.{key}", value)

    # A member that leaves loses its copy and its report. A failed update keeps the previous copy.
    await west.delete(r.CLUSTER_SETS, "set")
    await west.expect_names(r.CLUSTER_POLICIES)
    await leader.patch(r.RESOURCE_EXPORTS, "first", spec={"clusterNetworkPolicy": {"tier": "absent"}})
    await expect_reports(leader, east=missing.format("absent"))
    assert await east.list_names(r.CLUSTER_POLICIES) == {COPY}

    await export_policy(leader, "another", SPEC | {"priority": 2})
    await leader.expect_condition(r.RESOURCE_EXPORTS, "another", "Failure False ConvergeFailure", "first has")
    await leader.delete(r.RESOURCE_EXPORTS, "first")
    await east.expect(r.CLUSTER_POLICIES, COPY, "spec.priority", 2)
    assert list(await east.get(r.CLUSTER_POLICIES, COPY, "metadata", "annotations")) == [names.IMPORTED_ACNP]

    await east.stop()
    await leader.delete(r.RESOURCE_EXPORTS, "another")
    await leader.expect(r.RESOURCE_EXPORTS, "another", "kind", None)
    east.start()
    await east.expect_names(r.CLUSTER_POLICIES)

"""From each release to the present one and back, in a running cluster.

Nothing that is denied passes meanwhile, no connection breaks, and each version reads what the other has
written down.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
import yaml

from lab import apply
from lab.handle import Lab
from lab.pods import pod
from tests.docs.pages import code
from tests.e2e.egress_lists import ListedEgress, exchange
from tests.e2e.handover import TCP
from tests.e2e.test_restarts import kill_and_wait
from tests.e2e.upgrades import AGENT, CONTROLLER, Cluster, released_cluster
from tests.support import release
from tests.support.patience import stretched
from tests.support.waiting import API_ERRORS, eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]


def needs(commit: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(release.why_not(commit) is not None, reason=release.NO_HISTORY)


async def there_and_back(cluster: Cluster, *order: str) -> None:
    async with cluster.watched():
        for program in order:
            await cluster.replace(program, released=False)
        await cluster.restore_manifests()
        for program in order:
            await cluster.replace(program, released=True)


async def upgrade_and_roll_back_aggregator(cluster: Cluster) -> None:
    async def stored_flows() -> set[str]:
        answer = await cluster.client.request("GET", "/apis/flow.antrea.io/v1alpha1/flows?limit=10000")
        return {flow["metadata"]["name"] for flow in answer.json()["items"]}

    for released in (False, True):
        before = await eventually(stored_flows, "flows are stored", ignoring=API_ERRORS)
        await cluster.restart("flow-aggregator", released)
        assert await eventually(stored_flows, "the aggregator answers", ignoring=API_ERRORS) >= before


def assert_old_agent_ignores_new_egress_fields(lab: Lab) -> None:
    """node-1 has the current agent and pool "a". node-2 has the agent of 0.2.0 and pool "b"."""
    pid = lab.process(f"node-2/{AGENT}")["pid"]
    with ListedEgress(lab, "mixed", ["172.31.0.160"], ["172.31.0.170"]) as egress:
        egress.prepare()
        egress.ips |= {"1": ["172.31.0.1"], "2": ["172.31.0.2"]}  # the Nodes' addresses

        egress.add("mixed", **egress.lists("ba"), strictEnforcement=True)
        egress.wait_for_status(a="node-1", b=None)
        egress.wait_until_seen_as("a", "2")

        single = {"egressIPs": None, "externalIPPools": None, "externalIPPool": "mixed-b"}
        egress.patch("mixed", **single, egressIP="172.31.0.170", destinations=[{"cidr": "192.0.2.0/24"}])
        egress.wait_until_seen_as("1", "b")

        egress.patch("mixed", destinations=None)
        egress.wait_until_seen_as("b", "b")
        egress.place("b", "none")
        egress.wait_until_seen_as("", "2")
    assert lab.process(f"node-2/{AGENT}")["pid"] == pid


def connect_through_both_addresses(egress: ListedEgress) -> list:
    """Return TCP connections, because idle UDP ones would expire during the upgrade."""
    egress.prepare()
    egress.add(egress.name, **egress.lists("ab"), strictEnforcement=True)
    egress.wait_until_seen_as("ab", "ab")
    pairs = [(client, server) for client, server in egress.connections() if server.type == TCP]
    assert {server.getpeername()[0] for _, server in pairs} == set(egress.addresses)
    return pairs


@needs(release.FIRST)
async def test_upgrade_from_first_release_with_controller_first_keeps_traffic(tmp_path: Path) -> None:
    async with released_cluster(tmp_path / "installation") as cluster:
        await there_and_back(cluster, CONTROLLER, AGENT)
        await asyncio.to_thread(kill_and_wait, cluster.lab, f"node-2/{AGENT}")
        await asyncio.to_thread(cluster.lab.remove_node, "node-2")
        assert [row for row in cluster.lab.status()["processes"] if "node-2" in row["name"]] == []


@needs(release.V0_1_0)
async def test_upgrade_from_0_1_0_with_agents_first_keeps_traffic_and_flows(tmp_path: Path) -> None:
    async with released_cluster(tmp_path / "installation", release.V0_1_0, "--flows") as cluster:
        await upgrade_and_roll_back_aggregator(cluster)
        await there_and_back(cluster, AGENT, CONTROLLER)


@needs(release.V0_2_0)
async def test_upgrade_from_0_2_0_with_controller_first_keeps_traffic_flows_and_pools(tmp_path: Path) -> None:
    options = ["--flows", "--feature-gates=SecondaryNetwork=true,AntreaIPAM=true"]
    async with released_cluster(tmp_path / "installation", release.V0_2_0, *options) as cluster:

        async def allocations() -> list[dict]:
            pool = await cluster.client.request("GET", "/apis/crd.antrea.io/v1beta1/ippools/storage")
            return pool.json()["status"]["ipAddresses"]

        [network] = code("tasks/secondary-networks.md", "Connect two Pods through a VLAN", "yaml")
        attached = pod("default/attached")
        attached["metadata"]["annotations"] = {"k8s.v1.cni.cncf.io/networks": "storage"}
        await apply.apply_all(cluster.client, [*yaml.safe_load_all(network), attached])
        await cluster.lab.wait_pods_ready(cluster.client, ["default/attached"], stretched(60))
        [allocation] = await allocations()
        await upgrade_and_roll_back_aggregator(cluster)
        await there_and_back(cluster, CONTROLLER, AGENT)
        assert await allocations() == [allocation]
        await cluster.upgrade_first_node()
        await asyncio.to_thread(assert_old_agent_ignores_new_egress_fields, cluster.lab)


@pytest.mark.core
@needs(release.AFTER_0_2_0)
async def test_upgrade_from_last_release_keeps_traffic_flows_and_egress_addresses(tmp_path: Path) -> None:
    async with released_cluster(tmp_path / "installation", release.AFTER_0_2_0, "--flows") as cluster:
        egress = ListedEgress(cluster.lab, "zones", ["172.31.0.160"], ["172.31.0.170"])
        cluster.pinned_egress_ips = {"172.31.0.160": "node-1", "172.31.0.170": "node-2"}
        try:
            connections = await asyncio.to_thread(connect_through_both_addresses, egress)
            await upgrade_and_roll_back_aggregator(cluster)
            await there_and_back(cluster, CONTROLLER, AGENT)
            await asyncio.to_thread(exchange, connections)
        finally:
            await asyncio.to_thread(egress.close)

"""Loss of the leader or a member, a partition, and leaving. Denied connections are attempted throughout."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from apis.multicluster.names import LEADER_NAMESPACE
from client import resources
from lab import membership
from lab.inventory import LabPod
from lab.probing import Outcome
from lab.supervisor.multicluster import MEMBER
from tests.e2e.multicluster.testbed import Bed, probe_of
from tests.support.waiting import eventually

IMPORTED = (
    resources.SERVICE_IMPORTS,
    resources.CLUSTER_INFO_IMPORTS,
    resources.LABEL_IDENTITIES,
    resources.GATEWAYS,
)


@dataclass
class Traffic:
    client: LabPod  # in cluster 1
    server: LabPod  # in cluster 2
    address: str  # of the server's Service in cluster 1


class TestOutages:
    @pytest.fixture
    async def traffic(self, bed: Bed) -> AsyncIterator[Traffic]:
        """Yield an allowed client and its server, while a second client must never reach that server."""
        client, denied, server = await asyncio.gather(
            bed.pod(1, "client"), bed.pod(1, "denied", "node-2"), bed.pod(2, "web")
        )
        await bed.export(2, "web")
        address = await bed.imported(1, "web")
        await bed.expect(denied, address)
        peer = {"scope": "ClusterSet", "podSelector": {"matchLabels": {"app": "denied"}}}
        spec = {
            "priority": 1,
            "appliedTo": [{"podSelector": {}}],
            "ingress": [{"action": "Reject", "from": [peer]}],
        }
        await bed.apply(
            2,
            {
                "apiVersion": "crd.antrea.io/v1beta1",
                "kind": "NetworkPolicy",
                "metadata": {"name": "deny"},
                "spec": spec,
            },
        )
        await bed.expect(denied, server, Outcome.REFUSED)
        await bed.expect(client, address)
        probes = (probe_of(denied, address), probe_of(denied, server, "UDP"))
        streams = [bed.prober.stream(probe, rate=10) for probe in probes]
        yield Traffic(client, server, address)
        for stream in streams:
            stream.stop()
            assert stream.results()
            assert not stream.leaks()

    async def test_traffic_continues_without_the_leader(self, bed: Bed, traffic: Traffic) -> None:
        bed.cleanup.push_async_callback(membership.wait_connected, bed.clusterset.clusters)
        bed.cleanup.push_async_callback(bed.clusterset.start_leader)
        before = await _imported_objects(bed, 2)
        await bed.clusterset.stop_leader()
        await asyncio.to_thread(bed.lab(2).kill, MEMBER)
        await bed.export(2, "later", selector={"app": "web"})

        async def disconnected() -> bool:
            (cluster_set,) = (await bed.get(2, resources.CLUSTER_SETS.path()))["items"]
            return any(
                each["type"] == "Ready" and each["status"] == "False"
                for each in cluster_set["status"]["conditions"]
            )

        await eventually(disconnected, "the restarted member to report the outage", timeout=90)
        assert {
            name for name in before if name.startswith(("gateways", "clusterinfo")) or bed.namespace in name
        } <= await _imported_objects(bed, 2)
        await bed.expect(traffic.client, traffic.address)
        await bed.clusterset.start_leader()
        await bed.expect(traffic.client, await bed.imported(1, "later"))

    async def test_a_partition_removes_remote_endpoints_on_both_sides(
        self, bed: Bed, traffic: Traffic
    ) -> None:
        local, remote = traffic.client, traffic.server
        await bed.export(1, "both", selector=local.labels)
        await bed.export(2, "both", selector=remote.labels)
        for cluster in (1, 2):
            await bed.expect_endpoints(cluster, "both", [local, remote])
        bed.cleanup.push_async_callback(membership.wait_connected, bed.clusterset.clusters)
        bed.cleanup.push_async_callback(bed.clusterset.reconnect, 2)
        await bed.clusterset.partition(2)
        await bed.expect_endpoints(1, "both", [local])
        await bed.expect_endpoints(2, "both", [remote])
        assert (await bed.expect(local, await bed.imported(1, "both"))).answer == local.key
        await bed.clusterset.reconnect(2)
        for cluster in (1, 2):
            await bed.expect_endpoints(cluster, "both", [local, remote])
        await bed.expect(local, traffic.address)

    async def test_leaving_removes_everything_and_joining_restores_it(
        self, bed: Bed, traffic: Traffic, tmp_path: Path
    ) -> None:
        bed.cleanup.push_async_callback(membership.create, bed.clusterset.clusters)

        async def antctl(cluster: int, *arguments: str) -> str:
            status, output = await bed.run("antctl", f"--context=cluster-{cluster}", "mc", *arguments)
            assert status == 0, output
            return output

        remaining = await _leftovers(bed)
        assert {"flows in cluster 1", "flows in cluster 2"} < remaining

        async def clean() -> bool:
            nonlocal remaining
            remaining = await _leftovers(bed)
            return not remaining

        await antctl(2, "leave", f"--clusterset={membership.CLUSTERSET_ID}")
        try:
            await eventually(clean, "the cleanup", timeout=90)
        finally:
            assert remaining == set()
        assert not (await bed.probe(traffic.client, traffic.server)).passed
        config = tmp_path / "join.yaml"
        config.write_text(
            await antctl(1, "get", "joinconfig", "-n", LEADER_NAMESPACE, "--member-token=cluster-2-token")
        )
        await antctl(2, "join", "--clusterid=cluster-2", f"--config-file={config}", "--wait=4m")
        await bed.expect(traffic.client, await bed.imported(1, "web"))

    async def test_a_dead_member_loses_its_endpoints_until_it_returns(
        self, bed: Bed, traffic: Traffic
    ) -> None:
        await bed.clusterset.power_off(2)
        try:
            await bed.expect_endpoints(1, "web", [])
        finally:
            await bed.clusterset.power_on(2)
            await membership.wait_connected(bed.clusterset.clusters)
        await bed.expect(traffic.client, traffic.address)


async def _names(bed: Bed, cluster: int, *kinds: resources.Resource) -> set[str]:
    return {
        f"{kind.plural}/{item['metadata'].get('namespace', '')}/{item['metadata']['name']}"
        for kind in kinds
        for item in (await bed.get(cluster, kind.path()))["items"]
    }


async def _imported_objects(bed: Bed, cluster: int) -> set[str]:
    derived = await _names(bed, cluster, resources.SERVICES, resources.ENDPOINT_SLICES)
    return await _names(bed, cluster, *IMPORTED) | {
        name for name in derived if f"{bed.namespace}/antrea-mc-" in name
    }


async def _leftovers(bed: Bed) -> set[str]:
    """Return the objects and flows that exist because cluster 2 is a member."""
    found = await _imported_objects(bed, 2)
    in_leader = await _names(
        bed, 1, resources.RESOURCE_EXPORTS, resources.RESOURCE_IMPORTS, resources.MEMBER_CLUSTER_ANNOUNCES
    )
    found |= {
        name
        for name in in_leader | await _imported_objects(bed, 1)
        if "cluster-2" in name or bed.namespace in name
    }
    for cluster, remote in ((1, ("10.11.", "10.97.", "172.22.")), (2, ("10.10.", "10.96.", "172.31."))):
        lab = bed.lab(cluster)
        for node in lab.directory.nodes():
            dump = "ovs-ofctl -O OpenFlow15 dump-flows br-int && ovs-ofctl -O OpenFlow15 dump-groups br-int"
            flows = (await asyncio.to_thread(lab.run_on_node, node, ["sh", "-c", dump])).stdout
            if any(f"{sign}{prefix}" in flows for prefix in remote for sign in "=:"):
                found.add(f"flows in cluster {cluster}")
    return found

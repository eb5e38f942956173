"""The commands of antrea-lab in a ClusterSet."""

from __future__ import annotations

import asyncio
import json
import re

from lab import membership
from lab.addressing import API_PORT, link_address, outside_address
from lab.nodes import netns
from lab.probing import Probe
from tests.e2e.multicluster.testbed import Bed
from tests.support.patience import stretched
from tests.support.waiting import eventually


class TestLabCommands:
    async def test_a_partition_drops_only_the_chosen_traffic(self, bed: Bed) -> None:
        lab = bed.lab(2)
        router = str(netns.path_of(lab.directory.control_netns))
        probes = {
            "nodes": Probe("node", str(lab.node_netns("node-1")), outside_address(4, 1), 80),
            "api": Probe("router", router, link_address(1), API_PORT),
        }

        async def passes(traffic: str) -> bool:
            return (await asyncio.to_thread(bed.prober.probe, probes[traffic])).passed

        bed.cleanup.push_async_callback(membership.wait_connected, bed.clusterset.clusters)
        bed.cleanup.push_async_callback(bed.clusterset.reconnect, 2)
        await bed.clusterset.partition(2, "api")
        await eventually(lambda: passes("nodes"), "traffic between nodes", timeout=90)
        assert not await passes("api")
        assert (await bed.run("antrea-lab", "cluster", "partition", "cluster-2", "--only", "nodes"))[0] == 0
        await eventually(lambda: passes("api"), "the leader's API", timeout=90)
        assert not await passes("nodes")
        _, status = await bed.run("antrea-lab", "status")
        assert "cluster-1\n" in status
        assert "cluster-2, partitioned (nodes)\n" in status

    async def test_status_reads_the_findings_of_both_roles(self, bed: Bed) -> None:
        async def check() -> bool:
            _, output = await bed.run("antctl", "--context=cluster-1", "status")
            assert re.search("Multi-cluster +OK +antrea-multicluster: .*; kube-system: ", output), output
            return True

        await eventually(check, ignoring=AssertionError)

    async def test_probe_and_matrix_distinguish_pods_with_the_same_name(self, bed: Bed) -> None:
        one, other = await asyncio.gather(bed.pod(1, "web"), bed.pod(2, "web"))
        await bed.expect(one, other)
        await bed.expect(other, one)
        options = ("-n", bed.namespace, f"--timeout={stretched(5)}")
        status, output = await bed.run("antrea-lab", "probe", *options, "cluster-2/web", "cluster-1/web:80")
        assert status == 0, output
        assert output.startswith(f"cluster-2/{other.key} → cluster-1/{one.key}:80/TCP: allowed")
        _, output = await bed.run("antrea-lab", "matrix", *options, "-o", "json")
        names = (f"cluster-1/{one.key}", f"cluster-2/{other.key}")
        assert json.loads(output)["allowed"] == {name: dict.fromkeys(names, True) for name in names}
        _, output = await bed.run("antrea-lab", "exec", "--cluster=2", other.key, "--", "ip", "address")
        assert f" {other.ips[0]}/" in output

"""Exported Services, from gateways and from other nodes."""

from __future__ import annotations

import asyncio

from client.resources import PODS
from lab.probing import Outcome
from tests.e2e.multicluster.testbed import Bed

NODES = ("node-1", "node-2")


class TestServices:
    async def test_clients_on_gateways_and_other_nodes_reach_local_and_remote_services(
        self, bed: Bed
    ) -> None:
        names = {1: "east", 2: "west"}
        for cluster, name in names.items():
            await bed.use_gateways(cluster, ["node-1"])
            await bed.export(cluster, name)
        servers = await asyncio.gather(bed.pod(1, "east", "node-1"), bed.pod(2, "west", "node-2"))
        for cluster in names:
            for client in await asyncio.gather(*(bed.pod(cluster, f"on-{node}", node) for node in NODES)):
                for server in servers:
                    address = await bed.imported(cluster, server.name)
                    for protocol in ("TCP", "UDP"):
                        assert (await bed.expect(client, address, protocol=protocol)).answer == server.key

    async def test_a_service_that_loses_its_only_backend_keeps_its_address(self, bed: Bed) -> None:
        """Antrea deletes the imported Service instead, against the Multi-Cluster Services API."""
        client, _, _ = await asyncio.gather(bed.pod(1, "client"), bed.pod(2, "web"), bed.export(2, "web"))
        address, path = await bed.imported(1, "web"), PODS.path("web", bed.namespace)
        await bed.expect(client, address)
        await bed.clients[2].patch(path, {"metadata": {"labels": {"app": None}}})
        await bed.expect_endpoints(1, "web", [])
        await bed.expect(client, address, Outcome.REFUSED)
        await bed.clients[2].patch(path, {"metadata": {"labels": {"app": "web"}}})
        await bed.expect(client, address)

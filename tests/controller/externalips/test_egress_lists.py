"""Allocation for Egresses with egressIPs and externalIPPools."""

from __future__ import annotations

from contextlib import nullcontext
from typing import Any

import pytest

from client.resources import EGRESSES, EXTERNAL_IP_POOLS
from tests.controller.externalips.cluster import ALLOCATED, Cluster, assigning, refused
from tests.support.waiting import eventually

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]

P1, P2, P8, P9 = (f"10.0.0.{number}" for number in (1, 2, 8, 9))
Q1, Q9 = "fd00::1", "fd00::9"


async def edit(cluster: Cluster, pools: str, ips: list[str] | None) -> None:
    """Give the Egress "e" lists. Each letter of ``pools`` names a pool."""
    spec = {"egressIP": None, "externalIPPool": None, "egressIPs": ips, "externalIPPools": [*pools] or None}
    await cluster.kube.patch(EGRESSES.path("e"), {"spec": spec})


async def expect(cluster: Cluster, ips: list[str] | None, allocated: list[str] | None) -> None:
    async def read() -> Any:
        egress = await cluster.plane.json(EGRESSES.path("e"))
        return egress["spec"].get("egressIPs"), egress.get("status", {}).get("allocatedIPs")

    await eventually(read, "the spec's and the allocated IPs", equals=(ips, allocated))


@pytest.mark.parametrize("takeover", [False, True])
async def test_edits_keep_the_remaining_addresses(cluster: Cluster, takeover: bool) -> None:
    """A lost address would be replaced by the lowest free one. With ``takeover``, no leader sees an edit."""

    def new_leader() -> Any:
        return assigning(cluster.kube) if takeover else nullcontext()

    await cluster.pool("p", f"{P1}-{P9}")
    await cluster.pool("q", f"{Q1}-{Q9}")
    await cluster.egress("e", "p", P9)
    async with nullcontext() if takeover else assigning(cluster.kube):
        async with new_leader():
            await cluster.has("e", P9)
        await cluster.kube.patch(EGRESSES.path("e", subresource="status"), {"status": {"egressIP": P9}})
        for pools, ips, expected in (
            ("qp", None, [Q1, P9]),
            ("qpp", ["FD00:0::9", P9, P8], ["FD00:0::9", P9, P8]),
            ("pqp", [P8, Q9, P9], [P8, Q9, P9]),
            ("pqp", ["", "", ""], [P8, Q9, P9]),
            ("ppq", None, [P8, P9, Q9]),
            ("ppq", ["", P8], [P9, P8, Q9]),
            ("pppp", ["", P1, P8, P9], [P2, P1, P8, P9]),
            ("ppp", [P9, "", ""], [P9, P1, P8]),
            ("pp", [P9, P8], [P9, P8]),
        ):
            await edit(cluster, pools, ips)
            async with new_leader():
                await expect(cluster, expected, expected)
                for pool in "pq":
                    await cluster.usage(pool, 9, pools.count(pool))
        singular = {"egressIPs": None, "externalIPPools": None, "externalIPPool": "p"}
        await cluster.kube.patch(EGRESSES.path("e"), {"spec": singular})
        async with new_leader():
            await cluster.has("e", P9)
            await expect(cluster, None, None)
            await cluster.usage("p", 9, 1)


async def test_each_address_fails_and_recovers_alone(cluster: Cluster) -> None:
    await cluster.pool("p", f"{P1}-{P2}")
    await cluster.egress("a-rival", address=P9)  # it would win a tie
    await cluster.egress("e", address=P8)
    async with assigning(cluster.kube):
        await cluster.egress("owner", "p")
        await cluster.has("owner", P1)
        await edit(cluster, "pqp", None)
        errors = (
            "spec.externalIPPools[1] (q): ExternalIPPool q does not exist; "
            "spec.externalIPPools[2] (p): cannot allocate IP in any range"
        )
        await cluster.has("e", "", refused(errors))
        await expect(cluster, [P2, "", ""], [P2])
    await cluster.change("a-rival", pool="p", address=P2)
    await edit(cluster, "pqp", ["", "", P1])
    async with assigning(cluster.kube):
        await expect(cluster, [P2, "", P1], [P2])
        await cluster.pool("q", f"{Q1}-{Q9}")
        await expect(cluster, [P2, Q1, P1], [P2, Q1])
        await cluster.kube.delete(EGRESSES.path("owner"))
        await cluster.has("e", "", ALLOCATED)
        await cluster.kube.delete(EXTERNAL_IP_POOLS.path("q"))
        await expect(cluster, [P2, "", P1], [P2, P1])
        await edit(cluster, "", [P8, P9])
        await cluster.has("e", "", None)
        await expect(cluster, [P8, P9], None)
        await cluster.has("a-rival", P2)

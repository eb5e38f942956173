"""A member reports the IPPools whose Pods other members would drop."""

from pathlib import Path

import pytest
import yaml

import openapi
from client.resources import CLUSTER_SETS, IP_POOLS
from lab import bootstrap
from tests.multicluster.clusters import expect
from tests.support.ippools import ip_pool

pytestmark = pytest.mark.daemons


async def test_only_a_pool_with_unannounced_primary_addresses_is_reported(clusters):
    east = clusters.east
    crd = yaml.safe_load((Path(openapi.__file__).parent / "crds/ippools.yaml").read_text())
    crd["spec"].pop("conversion", None)
    await bootstrap.install(east.client, [crd])
    pools = {"announced": ("172.20.1.9", ""), "lan": ("172.20.2.9", ""), "storage": ("172.20.3.9", "eth1")}
    try:
        for name, (ip, interface) in pools.items():
            await east.client.create(IP_POOLS.path(), ip_pool(name, ip, 1, "172.20.0.1/16"))
            entry = {
                "ipAddress": ip,
                "phase": "Allocated",
                "owner": {"pod": {"name": "a", "ifName": interface}},
            }
            await east.client.patch(IP_POOLS.path(name, "", "status"), {"status": {"ipAddresses": [entry]}})
        east.config.pod_cidrs = ["10.1.0.0/16", "172.20.1.0/24"]
        await east.restart()
        await east.expect_condition(
            CLUSTER_SETS, "set", "PodRangesAnnounced False IPPoolNotAnnounced", ": lan."
        )

        async def types():
            return [each["type"] for each in await east.get(CLUSTER_SETS, "set", "status", "conditions")]

        east.config.pod_cidrs.append("172.20.2.0/24")
        await east.restart()
        await expect(types, ["Ready"])
    finally:
        await east.client.delete(IP_POOLS.path())

"""The step of ``tests.kubernetes.deployed`` that uses the controller's and the agent's rights for IPPools."""

from __future__ import annotations

import asyncio

from agent.core.ippools import Owner, PoolAllocator
from agent.features.antreaipam.ranges import PoolRanges
from apis.antrea.ippools import POOLS, Usage
from client import kubeconfig
from client.ippools import read_pool
from client.resources import IP_POOLS, STATEFUL_SETS
from client.rest import RestClient
from tests.kubernetes.deployed_cluster import Scenario
from tests.support.ippools import ip_pool, stateful_set


async def allocate_from_pool(scenario: Scenario) -> None:
    """The deployed agent is not in bridging mode, so its components run here, with its account."""
    kube, account = scenario.cluster.kube, await scenario.cluster.account("antrea-agent")

    async def uses(count: int) -> bool:
        return (await read_pool(kube, "own")).status.usage == Usage(9, count)

    await kube.create(IP_POOLS.path(), ip_pool("own", "10.88.2.2", 9, "10.88.2.1/24"))
    await kube.create(STATEFUL_SETS.path(namespace="default"), stateful_set("db", 2, {POOLS: "own"}))
    await scenario.expect(lambda: uses(2), "the StatefulSet has reservations")
    async with RestClient(await kubeconfig.load(str(account))) as client, asyncio.TaskGroup() as tasks:
        allocator, owner = PoolAllocator(client, "node-1"), Owner("default", "web", "sandbox")
        ip = (await allocator.allocate("own", owner)).ip
        assert str(ip) == "10.88.2.4"
        ranges = PoolRanges(client)

        async def known(expected: bool) -> bool:
            return (ip.packed in ranges) == expected

        watch = tasks.create_task(ranges.reflector.run())
        await scenario.expect(lambda: known(True), "the agent knows the pool")
        await allocator.release(owner)
        await kube.delete(STATEFUL_SETS.path("db", "default"))
        await scenario.expect(lambda: uses(0), "all addresses are released")
        await kube.delete(IP_POOLS.path("own"))
        await scenario.expect(lambda: known(False), "the agent sees the pool's deletion")
        watch.cancel()

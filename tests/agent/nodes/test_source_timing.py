"""How long an agent waits for the controller before it lists Nodes at kube-apiserver."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from agent.core.nodes.source import NodeSource
from agent.core.policies.stream import NodeUpdate
from client.informer import Informer
from runtime.loopclock import loop_time

pytestmark = pytest.mark.usefixtures("virtual_time")


class SilentAPI:
    def __init__(self):
        self.request_times = []

    @asynccontextmanager
    async def stream(self, path, **options):
        self.request_times.append(loop_time())
        yield await asyncio.Future()


async def request_times(nodes, outage=0, then=NodeSource.disconnected):
    """Return when the agent lists Nodes, if it fails to connect once a second during the outage."""
    api = SilentAPI()
    source = NodeSource(api, Informer("Node", bytes), lambda: nodes)
    if nodes:
        source.receive(NodeUpdate([], complete=True))
    task = asyncio.create_task(source.run())
    for _ in range(outage):
        source.disconnected()
        await asyncio.sleep(1)
    then(source)
    await asyncio.sleep(600)
    task.cancel()
    await asyncio.wait([task])
    return api.request_times


async def test_a_starting_agent_lists_nodes_as_soon_as_the_controller_fails():
    assert await request_times(nodes=0) == [0]


async def test_a_starting_agent_waits_two_seconds_for_a_hung_controller():
    assert await request_times(nodes=0, then=lambda _: None) == [2]


@pytest.mark.parametrize(("nodes", "earliest", "latest"), [(100, 2.5, 4), (1000, 16, 31), (5000, 76, 151)])
async def test_agents_spread_their_lists_over_a_period_that_grows_with_the_cluster(nodes, earliest, latest):
    times = [at for [at] in await asyncio.gather(*(request_times(nodes, outage=10) for _ in range(50)))]
    assert earliest <= min(times) < (earliest + latest) / 2 < max(times) <= latest


@pytest.mark.parametrize(
    "then", [NodeSource.resumed, lambda source: source.receive(NodeUpdate([], complete=True))]
)
async def test_a_minute_without_a_controller_causes_no_list_at_5000_nodes(then):
    assert await request_times(5000, outage=60, then=then) == []

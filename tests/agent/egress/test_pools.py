"""The nodes of pools: alive, Linux, selected; and how many addresses each may have."""

from __future__ import annotations

import pytest

from agent.features.egress.pools import ALL_NODES, Pools
from agent.features.egress.ring import Ring
from tests.agent.egress.world import NAMES, World


async def members(pools: Pools) -> dict[str, str]:
    """The numbers of the nodes, by pool."""
    return {
        name: "".join(sorted(node[4:] for node in ring.members))
        for name, ring in (await pools.rings()).items()
    }


async def test_members() -> None:
    world = World()
    await world.begin()
    pools = Pools("node1", world.pools, world.nodes, world.gossip)
    await world.pool("all")
    await world.pool("some", nodeSelector={"matchExpressions": [{"key": "x", "operator": "Exists"}]})
    assert await members(pools) == {"all": "123", "some": "", ALL_NODES: "123"}
    await world.node("node2", 2, {"x": ""})
    await world.node("node3", 3, {"x": ""})
    assert await members(pools) == {"all": "123", "some": "23", ALL_NODES: "123"}
    await world.node("node3", 3, {"x": "", "kubernetes.io/os": "windows"})
    assert await members(pools) == {"all": "12", "some": "2", ALL_NODES: "12"}
    await world.lose("node2")
    await world.delete(world.pools, "all")
    assert await members(pools) == {"some": "", ALL_NODES: "1"}
    assert {name: str(ip) for name, ip in world.gossip.peers.items()} == {"node2": "192.0.2.2"}


async def test_of_two_halves_one_counts_as_most() -> None:
    world = World()
    await world.begin()
    await world.node("node4", 4)
    sees_majority = {
        name: Pools(name, world.pools, world.nodes, world.gossip).sees_majority for name in NAMES
    }
    for alive, most in (
        ("1234", True),
        ("234", True),
        ("12", True),
        ("23", False),
        ("1", False),
        ("", False),
    ):
        world.gossip.alive = frozenset(f"node{number}" for number in alive)
        assert [hears() for hears in sees_majority.values()] == [most] * 3, alive


async def test_a_ring_that_nothing_has_happened_to_is_the_same() -> None:
    world = World()
    await world.begin()
    pools = Pools("node1", world.pools, world.nodes, world.gossip)
    await world.pool("a")
    first = await pools.rings()
    assert await pools.rings() is first
    await world.pool("b", nodeSelector={"matchLabels": {"x": "y"}})
    second = await pools.rings()
    assert second["a"] is first["a"]
    assert second["a"].members == Ring.of({"node1", "node2", "node3"}).members


async def test_the_annotation_says_how_many_addresses_a_node_may_have(
    caplog: pytest.LogCaptureFixture,
) -> None:
    world = World()
    await world.begin()
    pools = Pools("node1", world.pools, world.nodes, world.gossip)
    for number, text in ((1, "0"), (2, "invalid-value"), (3, "-1")):
        await world.node(f"node{number}", number, annotations={"node.antrea.io/max-egress-ips": text})
    assert pools.limits() == pools.limits() == {"node1": 0, "node3": -1}
    assert caplog.text.count("of Node node2 is 'invalid-value'") == 1


async def test_the_annotation_moves_addresses() -> None:
    world = World(default_limit=1)
    await world.begin()
    await world.pool()
    for age, address in enumerate(("1.1.1.1", "1.1.1.11", "1.1.1.21")):
        await world.egress(f"e{age}", {"egressIP": address, "externalIPPool": "pool"}, age=age)
    await world.settle()
    assert [world.status(f"e{age}").split()[1] for age in range(3)] == ["node1", "node3", "node2"]
    await world.node("node1", 1, annotations={"node.antrea.io/max-egress-ips": "2"})
    await world.settle()
    assert [world.status(f"e{age}").split()[1] for age in range(3)] == ["node1", "node3", "node1"]

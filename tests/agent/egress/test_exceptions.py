"""Where packets of selected pods go with their node's address."""

from __future__ import annotations

from ipaddress import ip_network

from tests.agent.egress.world import World


async def test_all_together() -> None:
    world = World(excepted=[ip_network("10.0.0.0/8")])
    await world.begin()
    await world.settle()
    host = world.hosts["node1"]
    assert sorted(map(str, host.excepted)) == ["10.0.0.0/8", "192.0.2.1/32", "192.0.2.2/31"]
    await world.service("s", clusterIPs=["172.20.0.1", "fd00::1"])
    await world.node("node3", 4)
    await world.settle()
    assert sorted(map(str, host.excepted)) == [
        "10.0.0.0/8", "172.20.0.1/32", "192.0.2.1/32", "192.0.2.2/32", "192.0.2.4/32", "fd00::1/128",
    ]  # fmt: skip

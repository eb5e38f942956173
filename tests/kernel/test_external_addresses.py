"""External addresses on links of the kinds that upstream makes: a dummy device, and VLAN sub-interfaces."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from agent.features.egress.model import LocalIP, Subnet
from agent.net.neighbors import announcement
from tests.agent.hostips.segment import (
    Ear,
    Segment,
    addresses_of,
    ip,
    mac_of,
    neighbour,
    node_config,
    on_links,
    reaches,
    wanted,
)
from tests.agent.hostips.test_routes import routes_in, rules, way
from tests.support.ovs import Namespace
from tests.support.waiting import eventually

pytestmark = pytest.mark.kernel

OWN = {"192.0.2.1/24", "2001:db8::1/64"}
SUBNET = Subnet(ip("203.0.113.1"), 24, vlan=10)
SUBNET6 = Subnet(ip("2001:db8:113::1"), 64, vlan=10)
FIRST, SECOND, SIXTH = "203.0.113.10", "203.0.113.11", "2001:db8:113::10"


@pytest.fixture
def hosts() -> Iterator[tuple[Namespace, Namespace]]:
    """A node, and a router that is the gateway of VLAN 10."""
    with Segment("akhi") as segment:
        node, router = segment.add("node", 1), segment.add("router", 9)
        router.run("ip", "link", "add", "vlan10", "link", "eth0", "type", "vlan", "id", "10")
        router.run("ip", "addr", "add", "203.0.113.1/24", "dev", "vlan10")
        router.run("ip", "addr", "add", "2001:db8:113::1/64", "dev", "vlan10", "nodad")
        router.run("ip", "link", "set", "vlan10", "up")
        yield node, router


def link(namespace: Namespace, name: str) -> dict[str, Any]:
    (found,) = json.loads(namespace.run("ip", "-j", "-d", "link", "show", name))
    return found


async def test_addresses_of_a_vlan_are_on_a_sub_interface(hosts: tuple[Namespace, Namespace]) -> None:
    node, router = hosts
    node.run("ip", "link", "add", "eth0.20", "link", "eth0", "type", "vlan", "id", "20")
    node.run("ip", "addr", "add", "198.51.100.7/24", "dev", "eth0.20")
    users = {"eth0": OWN, "eth0.20": {"198.51.100.7/24"}}
    ips = {**wanted(FIRST, SECOND, subnet=SUBNET), **wanted(SIXTH, subnet=SUBNET6)}
    async with addresses_of(node, node_config(1)) as host:
        with Ear(router, "vlan10") as ear:
            assert await host.apply(ips) == set(ips)
            assert on_links(node) == {
                **users,
                "antrea-ext.10": {f"{FIRST}/24", f"{SECOND}/24", f"{SIXTH}/64"},
            }
            made = link(node, "antrea-ext.10")
            assert (made["link"], made["linkinfo"]["info_data"]["id"]) == ("eth0", 10)
            assert mac_of(node, "antrea-ext.10") != mac_of(node)
            assert link(node, "antrea-egress0")["linkinfo"]["info_kind"] == "dummy"
            frames = [announcement(mac_of(node, "antrea-ext.10"), each.packed) for each in ips]
            await eventually(lambda: [ear.count(frame) for frame in frames] == [3, 3, 3], in_thread=True)
        for address in (FIRST, SECOND, SIXTH):
            assert await reaches(router, address), address

        # The primary address goes, and the pool of the other one is of no VLAN any more.
        assert await host.apply(wanted(SECOND, subnet=SUBNET)) == frozenset()
        assert on_links(node) == {**users, "antrea-ext.10": {f"{SECOND}/24"}}
        assert await host.apply(wanted(SECOND)) == {ip(SECOND)}
        assert on_links(node) == {**users, "antrea-egress0": {f"{SECOND}/32"}}
        assert "antrea-ext" not in node.run("ip", "link")


async def test_packets_of_a_vlans_addresses_take_its_gateway(hosts: tuple[Namespace, Namespace]) -> None:
    node, router = hosts
    async with addresses_of(node, node_config(1)) as host, routes_in(node) as routes:
        await host.apply({**wanted(FIRST, subnet=SUBNET), **wanted(SIXTH, subnet=SUBNET6)})
        await routes.apply([LocalIP(ip(FIRST), 1, SUBNET), LocalIP(ip(SIXTH), 2, SUBNET6)])
        assert way(node, "8.8.8.8", 1) == ("203.0.113.1", 101)
        assert way(node, "2001:db8:7::1", 2) == ("2001:db8:113::1", 102)
        with Ear(router, "vlan10") as ear:
            node.run("ping", "-c", "1", "-W", "1", "-m", "1", "-I", FIRST, "8.8.8.8", check=False)
            addresses = ip(FIRST).packed + ip("8.8.8.8").packed
            await eventually(lambda: any(frame[26:34] == addresses for frame in ear.listen()), in_thread=True)

        node.run("ip", "link", "set", "antrea-ext.10", "down")
        await eventually(lambda: "UP" in link(node, "antrea-ext.10")["flags"], in_thread=True)

        # With the link its routes go; whoever listens is told, and asks for them again.
        changed: list[int] = []
        host.on_change(lambda: changed.append(1))
        node.run("ip", "link", "del", "antrea-ext.10")
        await eventually(lambda: changed and "antrea-ext.10" in on_links(node), in_thread=True)
        await routes.apply([LocalIP(ip(FIRST), 1, SUBNET)])
        assert way(node, "8.8.8.8", 1) == ("203.0.113.1", 101)
        assert rules(node) == {("0x1", "101")}


async def test_the_sub_interface_can_have_the_devices_mac_address(hosts: tuple[Namespace, Namespace]) -> None:
    """uniqueMACForSubInterfaces: also where an earlier agent had it otherwise."""
    node, router = hosts
    for unique in (True, False, True):
        async with addresses_of(node, node_config(1), unique_macs=unique) as host:
            await host.apply(wanted(FIRST, subnet=SUBNET))
            assert (mac_of(node, "antrea-ext.10") != mac_of(node)) == unique
            # The router knows no MAC address at first, and later the old one until the new one is announced.
            await eventually(
                lambda: neighbour(router, FIRST) in (None, mac_of(node, "antrea-ext.10")), in_thread=True
            )
            assert await reaches(router, FIRST)

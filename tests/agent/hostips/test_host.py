"""Addresses come, are told to neighbours, answer, move and go: two nodes and a client on a real segment."""

from __future__ import annotations

import asyncio
import errno
import json
import socket
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from agent.features.egress.hostips import host as host_module
from agent.features.egress.model import Subnet
from agent.host.sockets import open_device
from agent.net.neighbors import announcement
from tests.agent.hostips.restless import SERVICE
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
from tests.agent.hostips.test_routes import routes_in, rules
from tests.agent.packets.test_neighbors import ARP_REQUEST
from tests.support.ovs import Namespace
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

V4, V6 = "192.0.2.100", "2001:db8::100"
OWN = {"192.0.2.1/24", "2001:db8::1/64"}


@dataclass
class Hosts:
    a: Namespace
    b: Namespace
    client: Namespace


@pytest.fixture
def hosts() -> Iterator[Hosts]:
    with Segment("aohi") as segment:
        yield Hosts(segment.add("a", 1), segment.add("b", 2), segment.add("client", 9))


async def test_addresses_come_answer_and_go(hosts: Hosts) -> None:
    async with addresses_of(hosts.a, node_config(1)) as host:
        assert await host.apply(wanted(V4, V6)) == {ip(V4), ip(V6)}
        assert {ip(V4), ip(V6), ip("192.0.2.1")} <= host.local
        assert on_links(hosts.a) == {"eth0": OWN, "antrea-egress0": {f"{V4}/32", f"{V6}/128"}}
        link = hosts.a.run("ip", "-o", "link", "show", "antrea-egress0")
        assert "NOARP" in link
        assert "state DOWN" in link
        for address in (V4, V6):
            assert await reaches(hosts.client, address), address

        assert await host.apply(wanted(V4, V6)) == frozenset()
        assert await host.apply({}) == frozenset()
        assert on_links(hosts.a) == {"eth0": OWN}
        assert host.local == {ip("192.0.2.1"), ip("2001:db8::1")}
        for address in (V4, V6):
            assert not await reaches(hosts.client, address, patience=1), address


async def test_an_ipv4_link_local_address_is_assigned_and_removed(hosts: Hosts) -> None:
    address = "169.254.100.1"
    hosts.client.run("ip", "route", "add", address, "dev", "eth0")
    async with addresses_of(hosts.a, node_config(1)) as host:
        assert await host.apply(wanted(V4, address)) == {ip(V4), ip(address)}
        assert ip(address) in host.local
        assert await reaches(hosts.client, address)
        await host.apply(wanted(V4))
        assert address not in hosts.a.run("ip", "-br", "addr")


async def test_an_address_moves_and_neighbours_hear_of_it_again_and_again(hosts: Hosts) -> None:
    async with addresses_of(hosts.a, node_config(1)) as a, addresses_of(hosts.b, node_config(2)) as b:
        await a.apply(wanted(V4, V6))
        for address in (V4, V6):
            assert await reaches(hosts.client, address)  # and the client knows its MAC address
        with Ear(hosts.client) as ear:
            await a.apply({})
            assert await b.apply(wanted(V4, V6)) == {ip(V4), ip(V6)}
            frames = [announcement(mac_of(hosts.b), ip(address).packed) for address in (V4, V6)]
            await eventually(lambda: min(map(ear.count, frames)) >= 4, in_thread=True)
            for address in (V4, V6):
                assert neighbour(hosts.client, address) == mac_of(hosts.b)
                assert await reaches(hosts.client, address)

            before = ear.count(frames[0])
            await b.apply(wanted(V4, V6), announce=[ip(V4)])  # as if the status named another node
            await eventually(lambda: ear.count(frames[0]) >= before + 3, in_thread=True)
    assert on_links(hosts.a) == {"eth0": OWN}


@pytest.mark.parametrize("service", [False, True], ids=["Egress", "Service"])
async def test_neighbours_know_in_the_end_who_has_an_address_now(hosts: Hosts, service: bool) -> None:
    """Given an earlier owner that goes on answering, and has the last word for a moment."""
    addresses = [ip(V4), ip(V6)]
    async with addresses_of(hosts.a, node_config(1)) as a, addresses_of(hosts.b, node_config(2)) as b:
        await a.answer_for(addresses)
        if service:
            await b.answer_for(addresses)
        else:
            await b.apply(wanted(V4, V6))
        with inside(hosts.a.path):
            late = open_device("eth0")
        with Ear(hosts.client) as ear, late:
            frames = [announcement(mac_of(hosts.b), each.packed) for each in addresses]
            await eventually(lambda: min(map(ear.count, frames)) >= 3, in_thread=True)
            for each in addresses:
                await reaches(hosts.client, str(each), patience=1)  # now it remembers somebody
                late.send(announcement(mac_of(hosts.a), each.packed))
            await eventually(
                lambda: {neighbour(hosts.client, str(each)) for each in addresses} == {mac_of(hosts.b)},
                in_thread=True,
            )

            await a.answer_for([])
            before = [ear.count(frame) for frame in frames]
            b.insist()  # as when another node is alive again
            await eventually(
                lambda: all(ear.count(frame) >= n + 3 for frame, n in zip(frames, before, strict=True)),
                in_thread=True,
            )


async def test_who_lost_an_address_does_not_go_on_announcing_it(hosts: Hosts) -> None:
    async with addresses_of(hosts.a, node_config(1)) as host:
        with Ear(hosts.client) as ear:
            await host.apply(wanted(V4), announce=[ip(V4)])
            frame = announcement(mac_of(hosts.a), ip(V4).packed)
            await eventually(lambda: ear.count(frame) >= 1, in_thread=True)
            await host.apply(wanted("192.0.2.101"))
            sent = ear.count(frame)  # on a busy machine, a repeat can precede the change
            other = announcement(mac_of(hosts.a), ip("192.0.2.101").packed)
            await eventually(lambda: ear.count(other) == 3, in_thread=True)
            assert ear.count(frame) == sent


async def test_a_node_that_is_back_does_not_have_an_address_announced_that_is_just_leaving(
    hosts: Hosts,
) -> None:
    async with addresses_of(hosts.a, node_config(1)) as host:
        await host.answer_for([ip(V4), ip(V6)])
        await host._one_at_a_time.acquire()  # so that the next pass is the one below
        leaving = asyncio.create_task(host.answer_for([ip(V6)]))
        await asyncio.sleep(0)
        host._one_at_a_time.release()
        while ip(V4) in host._services:
            await asyncio.sleep(0)
        host.insist()  # while the kernel is asked
        assert host._announcer._due.keys() == {ip(V6)}
        await leaving


async def test_a_lease_is_renewed_in_time_whenever_the_last_look_was(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Given a look just before a quarter of it is over."""
    monkeypatch.setattr("agent.features.egress.hostips.host.RESYNC", 4000.0)

    def left() -> int:
        (link,) = json.loads(hosts.a.run("ip", "-j", "addr", "show", "antrea-egress0"))
        return link["addr_info"][0]["valid_life_time"]

    async with addresses_of(hosts.a, node_config(1), lease=4000) as host:
        await host.apply(wanted(V4), lent=[ip(V4)])
        times = ("valid_lft", "3002", "preferred_lft", "3002")
        hosts.a.run("ip", "addr", "change", f"{V4}/32", "dev", "antrea-egress0", *times)
        await eventually(lambda: left() > 3002, in_thread=True)


async def test_leases_are_renewed_together(hosts: Hosts) -> None:
    """Otherwise a Node with many IPs would change an address every second."""
    ips = (V4, "192.0.2.101", V6)

    def shorten(address: str, seconds: int) -> None:
        times = ("valid_lft", str(seconds), "preferred_lft", str(seconds))
        hosts.a.run("ip", "addr", "change", address, "dev", "antrea-egress0", *times)

    def least_left() -> int:
        (link,) = json.loads(hosts.a.run("ip", "-j", "addr", "show", "antrea-egress0"))
        return min(each["valid_life_time"] for each in link["addr_info"])

    async with addresses_of(hosts.a, node_config(1), lease=4000) as host:
        await host.apply(wanted(*ips), lent=wanted(*ips))
        shorten("192.0.2.101/32", 3500)
        shorten(f"{V6}/128", 3500)
        await host.apply(wanted(*ips), lent=wanted(*ips))
        assert least_left() <= 3500
        shorten(f"{V4}/32", 2000)
        await eventually(lambda: least_left() > 3500, in_thread=True)


async def test_a_gateway_keeps_its_address(hosts: Hosts) -> None:
    """Given a pool that names the whole subnet."""
    gateways = ("192.0.2.9", "2001:db8::9")
    for gateway in gateways:
        hosts.a.run("ip", "route", "add", "default", "via", gateway)
    async with addresses_of(hosts.a, node_config(1)) as host:
        with Ear(hosts.b) as ear:
            assert await host.apply(wanted(V4, *gateways)) == {ip(V4)}
            await host.answer_for([ip("192.0.2.9"), ip("192.0.2.80")])
            own, service, gateway = (
                announcement(mac_of(hosts.a), ip(each).packed) for each in (V4, "192.0.2.80", gateways[0])
            )
            await eventually(lambda: (ear.count(own), ear.count(service)) == (3, 3), in_thread=True)
            assert ear.count(gateway) == 0
        assert on_links(hosts.a)["antrea-egress0"] == {f"{V4}/32"}


async def test_of_an_agent_that_falls_silent_those_addresses_stay_that_nobody_else_takes(
    hosts: Hosts,
) -> None:
    frame = announcement(mac_of(hosts.a), ip(V4).packed)
    alone = "192.0.2.101"
    with Ear(hosts.client) as ear:
        async with addresses_of(hosts.a, node_config(1), lease=2) as host:
            await host.apply(wanted(V4, V6, alone), lent=[ip(V4), ip(V6)])
            later = time.monotonic() + 3
            await eventually(lambda: time.monotonic() > later, in_thread=True)
            assert len(on_links(hosts.a)["antrea-egress0"]) == 3
            assert ear.count(frame) <= 5  # it has not been away meanwhile
        await eventually(lambda: on_links(hosts.a)["antrea-egress0"] == {f"{alone}/32"}, in_thread=True)

    async with addresses_of(hosts.a, node_config(1), lease=60) as host:
        await host.apply(wanted(V4), lent=[ip(V4)])
        assert "valid_lft forever" not in hosts.a.run("ip", "addr", "show", "antrea-egress0")
        await host.apply(wanted(V4))  # the others are gone
        assert "valid_lft forever" in hosts.a.run("ip", "addr", "show", "antrea-egress0")


async def test_a_restart_keeps_what_is_wanted_and_removes_the_rest(hosts: Hosts) -> None:
    hosts.a.run("ip", "link", "add", "users", "type", "bridge")
    hosts.a.run("ip", "addr", "add", "198.51.100.7/24", "dev", "users")
    async with addresses_of(hosts.a, node_config(1)) as host:
        await host.apply(wanted(V4, V6, "192.0.2.101", "2001:db8::101"))
    before = on_links(hosts.a)
    assert len(before["antrea-egress0"]) == 4  # they stay while no agent runs

    async with addresses_of(hosts.a, node_config(1)) as host:
        await eventually(lambda: ip(V4) in host.local, in_thread=True)
        assert on_links(hosts.a) == before  # nobody has said yet what is wanted
        with Ear(hosts.client) as ear:
            assert await host.apply(wanted(V4, V6)) == frozenset()
            frame = announcement(mac_of(hosts.a), ip(V4).packed)
            await eventually(lambda: ear.count(frame) == 3, in_thread=True)
        before["antrea-egress0"] = {f"{V4}/32", f"{V6}/128"}
        assert on_links(hosts.a) == before


@pytest.mark.parametrize("moment", [0.0, 0.003, 0.011, 0.05])
async def test_what_a_killed_agent_left_is_gone_after_the_next_apply(hosts: Hosts, moment: float) -> None:
    command = hosts.a.command(sys.executable, "-m", "tests.agent.hostips.restless")
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    assert process.stdout is not None
    assert await asyncio.wait_for(process.stdout.readline(), 30) == b"begun\n"
    await reaches(hosts.client, SERVICE, patience=1)
    assert neighbour(hosts.client, SERVICE) == mac_of(hosts.a)
    await asyncio.sleep(moment)  # wherever it is then
    process.kill()
    await process.wait()

    async with addresses_of(hosts.a, node_config(1)) as host, routes_in(hosts.a) as routes:
        await host.apply(wanted(V4))
        await routes.apply([])
        assert on_links(hosts.a) == {"eth0": OWN, "antrea-egress0": {f"{V4}/32"}}
        assert rules(hosts.a) == set()
        assert "203.0.113" not in hosts.a.run("ip", "route", "show", "table", "all")
        assert await reaches(hosts.client, V4)


async def test_what_somebody_takes_away_comes_back(hosts: Hosts) -> None:
    async with addresses_of(hosts.a, node_config(1)) as host:
        await host.apply(wanted(V4, V6))
        before = on_links(hosts.a)
        hosts.a.run("ip", "addr", "flush", "dev", "antrea-egress0")
        await eventually(lambda: on_links(hosts.a) == before, in_thread=True)
        hosts.a.run("ip", "link", "del", "antrea-egress0")
        await eventually(lambda: on_links(hosts.a) == before, in_thread=True)
        hosts.a.run("ip", "link", "set", "antrea-egress0", "up")
        await eventually(
            lambda: "state DOWN" in hosts.a.run("ip", "link", "show", "antrea-egress0"), in_thread=True
        )
        await eventually(lambda: on_links(hosts.a) == before, in_thread=True)


async def test_addresses_that_an_administrator_gives_the_host_are_local(hosts: Hosts) -> None:
    """Those of Services, which kube-proxy puts on every node, are not."""
    async with addresses_of(hosts.a, node_config(1)) as host:
        changes: list[frozenset[object]] = []
        host.on_change(lambda: changes.append(host.local))
        own = {ip("192.0.2.1"), ip("2001:db8::1")}
        await eventually(lambda: host.local == own, in_thread=True)
        hosts.a.run("ip", "link", "add", "kube-ipvs0", "type", "bridge")
        hosts.a.run("ip", "addr", "add", "198.51.100.1/32", "dev", "kube-ipvs0")
        hosts.a.run("ip", "addr", "add", "192.0.2.104/24", "dev", "eth0")
        await eventually(lambda: host.local == {*own, ip("192.0.2.104")}, in_thread=True)
        hosts.a.run("ip", "addr", "del", "192.0.2.104/24", "dev", "eth0")
        await eventually(lambda: host.local == own, in_thread=True)
        assert changes == [own, {*own, ip("192.0.2.104")}, own]


@pytest.mark.parametrize("arp_ignore", [0, 1])
async def test_one_answer_whether_the_kernel_gives_it_or_not(hosts: Hosts, arp_ignore: int) -> None:
    hosts.a.run("sh", "-c", f"echo {arp_ignore} > /proc/sys/net/ipv4/conf/all/arp_ignore")
    async with addresses_of(hosts.a, node_config(1)) as host:
        await host.apply(wanted(V4, V6))
        with Ear(hosts.client) as ear:
            for address in (V4, V6):
                assert await reaches(hosts.client, address)
            answers = [frame for frame in ear.listen() if is_answer(frame)]
            assert len(answers) == 2
        # What switches that look at multicast memberships let through.
        assert "ff02::1:ff00:100" in hosts.a.run("ip", "-6", "maddr", "show", "dev", "eth0")


async def test_many_questions_are_answered_bit_by_bit(hosts: Hosts) -> None:
    questions = 200
    async with addresses_of(hosts.a, node_config(1)) as host:
        await host.answer_for([ip(V4)])
        asking = ARP_REQUEST[:6] + mac_of(hosts.client) + ARP_REQUEST[12:]
        with inside(hosts.client.path):
            sock = open_device("eth0")
        with Ear(hosts.client) as ear, sock:
            for _ in range(questions):
                sock.send(asking)
            await eventually(lambda: sum(map(is_answer, ear.listen())) == questions, in_thread=True)


async def test_services_addresses_are_answered_for_and_on_no_link(hosts: Hosts) -> None:
    async with addresses_of(hosts.a, node_config(1)) as host:
        with Ear(hosts.client) as ear:
            await host.answer_for([ip(V4), ip(V6)])
            frames = [announcement(mac_of(hosts.a), ip(address).packed) for address in (V4, V6)]
            await eventually(lambda: [ear.count(frame) for frame in frames] == [3, 3], in_thread=True)
        assert on_links(hosts.a) == {"eth0": OWN}
        for address in (V4, V6):
            # Nothing in this host takes the packet: only the MAC counts.
            await reaches(hosts.client, address, patience=1)
            assert neighbour(hosts.client, address) == mac_of(hosts.a)

        await host.answer_for([])
        hosts.client.run("ip", "neigh", "flush", "dev", "eth0")
        for address in (V4, V6):
            await reaches(hosts.client, address, patience=1)
            assert neighbour(hosts.client, address) is None


async def test_a_multicast_group_that_could_not_be_joined_is_tried_again(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither time nor chance news of links may be what mends it."""
    refusals, setsockopt = [OSError(errno.ENOMEM, "Cannot allocate memory")], socket.socket.setsockopt

    def refusing(sock: socket.socket, *option: Any) -> None:
        if option[:2] == (socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP) and refusals:
            raise refusals.pop()
        setsockopt(sock, *option)

    monkeypatch.setattr(socket.socket, "setsockopt", refusing)
    monkeypatch.setattr(host_module, "RESYNC", 3600.0)
    async with addresses_of(hosts.a, node_config(1)) as host:
        monkeypatch.setattr(host._watch, "matters", lambda *_: False)
        await eventually(lambda: host.local, in_thread=True)
        await host.answer_for([ip(V6)])
        assert not refusals
        await eventually(
            lambda: "ff02::1:ff00:100" in hosts.a.run("ip", "-6", "maddr", "show", "eth0"),
            timeout=20,
            in_thread=True,
        )


async def test_nobody_else_can_take_an_ipv6_address(hosts: Hosts) -> None:
    """Duplicate address detection finds the owner."""
    async with addresses_of(hosts.a, node_config(1)) as host:
        await host.apply(wanted(V6))
        hosts.client.run("ip", "addr", "add", f"{V6}/64", "dev", "eth0")
        await eventually(
            lambda: "dadfailed" in hosts.client.run("ip", "addr", "show", "eth0"), in_thread=True
        )


async def test_a_new_mac_address_of_the_transport_device_is_announced_and_answered_with(hosts: Hosts) -> None:
    async with addresses_of(hosts.a, node_config(1)) as host:
        await host.apply(wanted(V4, V6))
        new = "02:00:00:00:00:77"
        with Ear(hosts.client) as ear:
            hosts.a.run("ip", "link", "set", "eth0", "address", new)
            frames = [announcement(mac_of(hosts.a), ip(address).packed) for address in (V4, V6)]
            await eventually(lambda: [ear.count(frame) for frame in frames] == [3, 3], in_thread=True)
        hosts.client.run("ip", "neigh", "flush", "dev", "eth0")
        assert await reaches(hosts.client, V6)
        assert neighbour(hosts.client, V6) == mac_of(hosts.a)


async def test_addresses_of_a_subnet_have_its_prefix_and_go_one_by_one(hosts: Hosts) -> None:
    subnet = Subnet(ip("203.0.113.1"), 24)
    ips = [f"203.0.113.{number}" for number in range(10, 14)]
    async with addresses_of(hosts.a, node_config(1)) as host:
        await host.apply(wanted(*ips, subnet=subnet))
        for left in range(3, 0, -1):  # the first one is the primary address of the others
            assert await host.apply(wanted(*ips[-left:], subnet=subnet)) == frozenset()
            assert on_links(hosts.a)["antrea-egress0"] == {f"{each}/24" for each in ips[-left:]}
        assert "203.0.113.0" not in hosts.a.run("ip", "route")  # the node's own way there stays as it was
        assert await host.apply(wanted(*ips[-1:])) == {ip(ips[-1])}
        assert on_links(hosts.a)["antrea-egress0"] == {f"{ips[-1]}/32"}


async def test_a_link_that_the_kernel_cannot_make_costs_the_others_nothing(
    hosts: Hosts, caplog: pytest.LogCaptureFixture
) -> None:
    """Here without a transport device, of which VLANs could be."""
    node = node_config(7)  # whose addresses this host does not have
    async with addresses_of(hosts.a, node) as host:
        vlan = wanted("203.0.113.10", subnet=Subnet(ip("203.0.113.1"), 24, vlan=10))
        assert await host.apply({**wanted(V4), **vlan}) == {ip(V4)}
        assert ip("203.0.113.10") not in host.local
        assert "The link antrea-ext.10 cannot be made" in caplog.text
        assert "no device has the node's transport address" in host.refused[ip("203.0.113.10")]
        assert host.refused.keys() == vlan.keys()


async def test_whether_a_host_could_have_an_address_is_tried_out(hosts: Hosts) -> None:
    hosts.a.run("ip", "route", "add", "default", "via", "192.0.2.9")
    async with addresses_of(hosts.a, node_config(1)) as host:
        before = on_links(hosts.a)
        refused = await host.try_out(wanted(V4, V6, "192.0.2.9"))
        assert refused.keys() == {ip("192.0.2.9")}
        assert on_links(hosts.a) == before
        await host.apply(wanted(V4, V6, "192.0.2.9"))
        assert host.refused.keys() == {ip("192.0.2.9")}


async def test_on_the_userspace_datapath_the_link_has_the_transport_devices_mac(hosts: Hosts) -> None:
    """Or Open vSwitch leaves tunnel packets to its addresses alone."""
    async with addresses_of(hosts.a, node_config(1, userspace_datapath=True)) as host:
        await host.apply(wanted(V4))
        assert mac_of(hosts.a, "antrea-egress0") == mac_of(hosts.a)
        hosts.a.run("ip", "link", "set", "eth0", "address", "02:00:00:00:00:77")
        await eventually(lambda: mac_of(hosts.a, "antrea-egress0") == mac_of(hosts.a), in_thread=True)


def is_answer(frame: bytes) -> bool:
    """An ARP reply for V4, or a solicited neighbour advertisement for V6."""
    if frame[12:14] == b"\x08\x06":
        return frame[20:22] == b"\0\2" and frame[28:32] == ip(V4).packed
    return frame[54:55] == b"\x88" and bool(frame[58] & 0x40) and frame[62:78] == ip(V6).packed

"""What the host's packet filter is told of Egress IPs."""

from __future__ import annotations

import ipaddress
import json
import subprocess
import sys
from collections.abc import Collection
from dataclasses import replace

import pytest

from agent.features.egress import snat
from agent.features.egress.model import LocalIP, Subnet
from agent.features.egress.snat import SourceNAT
from agent.host.mac_mark import MACMark
from agent.host.netlink import Netlink
from agent.net.model import IPAddress
from tests.agent.egress.test_controller import POOLED, world_with
from tests.agent.pipeline.nodes import NODE1
from tests.support.ovs import Namespace, unique
from tests.support.patience import stretched
from tests.support.podnet import inside

IPS = [
    LocalIP(ipaddress.ip_address("2001:db8::100"), 17),
    LocalIP(ipaddress.ip_address("192.0.2.100"), 1),
]
ELSEWHERE = [
    LocalIP(ipaddress.ip_address("203.0.113.9"), 2, Subnet(ipaddress.ip_address("203.0.113.1"), 24, 10)),
    LocalIP(ipaddress.ip_address("2001:db8:1::9"), 3, Subnet(ipaddress.ip_address("2001:db8:1::1"), 64)),
]

DROP = 'counter drop comment "dropped: EgressNotReady"'


def source_nat(fully_random: bool = False) -> SourceNAT:
    return SourceNAT(NODE1, MACMark(NODE1), Netlink(), fully_random=fully_random)


def test_each_mark_gets_its_address_and_others_are_dropped() -> None:
    datagrams = "meta l4proto != { tcp, sctp }"
    outdated = f"ct status confirmed ct direction original ct mark set 0xe61000f {DROP}"
    assert source_nat().chains(IPS).splitlines() == [
        "  chain postrouting {",
        "    type nat hook postrouting priority srcnat - 1; policy accept;",
        '    oifname "antrea-gw0" accept',
        "    fib saddr type local accept",
        "    meta mark and 0xff == 0x1 snat ip to 192.0.2.100",
        "    meta mark and 0xff == 0x11 snat ip6 to 2001:db8::100",
        "  }",
        "  chain forward {",
        "    type filter hook forward priority filter; policy accept;",
        '    iifname != "antrea-gw0" accept',
        '    oifname "antrea-gw0" accept',
        f"    meta mark and 0xff != {{ 0x0, 0x1, 0x11 }} {DROP}",
        f"    meta mark and 0xff == 0x1 {datagrams} ct reply ip daddr != 192.0.2.100 {outdated}",
        f"    meta mark and 0xff != {{ 0, 0x1 }} ct reply ip daddr 192.0.2.100 {outdated}",
        f"    meta mark and 0xff == 0x11 {datagrams} ct reply ip6 daddr != 2001:db8::100 {outdated}",
        f"    meta mark and 0xff != {{ 0, 0x11 }} ct reply ip6 daddr 2001:db8::100 {outdated}",
        "  }",
    ]


def test_addresses_of_other_subnets_leave_by_these_only() -> None:
    assert source_nat().chains(ELSEWHERE).splitlines()[-3:] == [
        f"    meta mark and 0xff == 0x2 rt ip nexthop != 203.0.113.0/24 {DROP}",
        f"    meta mark and 0xff == 0x3 rt ip6 nexthop != 2001:db8:1::/64 {DROP}",
        "  }",
    ]


def test_source_ports_that_nobody_can_guess() -> None:
    assert source_nat(fully_random=True).chains(IPS).count(" fully-random\n") == 2


def test_a_policy_route_knows_packets_by_the_same_mark_on_both_datapaths() -> None:
    for userspace in (True, False):
        crossing = MACMark(replace(NODE1, userspace_datapath=userspace))
        assert crossing.rule_match(17) == {"fwmark": 17, "fwmask": 0xFF}


@pytest.mark.lab
@pytest.mark.parametrize("userspace", [True, False], ids=["userspace", "kernel"])
def test_nft_takes_the_rules(userspace: bool) -> None:
    """Twice, as they are wanted now; the second time in vain."""
    code = f"""
import asyncio
from dataclasses import replace
from agent.host.mac_mark import MACMark
from tests.agent.egress.test_rules import ELSEWHERE, IPS, NODE1, source_nat
async def run():
    crossing, nat = MACMark(replace(NODE1, userspace_datapath={userspace})), source_nat(True)
    for ips in (IPS + ELSEWHERE, IPS[:1], IPS[:1]):
        await nat.apply(ips)
        await crossing.apply([local.mark for local in ips])
asyncio.run(run())
"""
    with Namespace(unique("aoeg")) as namespace:
        namespace.run("ip", "link", "add", "antrea-gw0", "type", "bridge")
        subprocess.run(namespace.command(sys.executable, "-c", code), check=True, timeout=stretched(30))
        rules = namespace.run("nft", "list", "ruleset")
        tables = json.loads(namespace.run("nft", "-j", "list", "tables"))["nftables"]
    names = {entry["table"]["name"] for entry in tables if "table" in entry}
    assert names == {"antrea-egress", "antrea-egress-marks", "antrea-empty"}
    assert "snat ip6 to 2001:db8::100 fully-random" in rules
    assert "192.0.2.100" not in rules
    assert "0a:65:67:72:73:ff : 0x000000ff" in rules


@pytest.mark.lab
async def test_table_of_marks_is_removed_with_the_last_mark() -> None:
    with Namespace(unique("aoeg")) as namespace, inside(namespace.path):
        namespace.run("ip", "link", "add", "antrea-gw0", "type", "bridge")
        for marks in ([1], []):
            await MACMark(NODE1).apply(marks)
            assert ("antrea-egress-marks" in namespace.run("nft", "list", "tables")) == bool(marks)


@pytest.mark.lab
@pytest.mark.parametrize(
    ("address", "gateway", "length"),
    [
        ("2001:db8::100", "203.0.113.1", 24),
        ("203.0.113.9", "2001:db8::1", 64),
        ("203.0.113.9", "203.0.113.1", 64),
    ],
    ids=["IPv6 in IPv4", "IPv4 in IPv6", "no subnet"],
)
async def test_an_egress_that_does_not_fit_its_pool_costs_the_others_nothing(
    address: str, gateway: str, length: int
) -> None:
    """Given a pool that was made anew, or stored while no controller checked it."""
    world = await world_with(POOLED)
    await world.lose("node2", "node3")
    await world.pool("odd", subnetInfo={"gateway": gateway, "prefixLength": length})
    await world.egress("odd", {"egressIP": address, "externalIPPool": "odd"})
    await world.settle()
    with Namespace(unique("aoeg")) as namespace, inside(namespace.path):
        await source_nat().apply(world.hosts["node1"].ips)
        assert "snat ip to 1.1.1.1" in namespace.run("nft", "list", "ruleset")


@pytest.mark.lab
@pytest.mark.parametrize("failures", [1, 100])
async def test_connections_that_could_not_be_forgotten_are_tried_again_for_a_while(
    monkeypatch: pytest.MonkeyPatch, failures: int
) -> None:
    tried: list[set[IPAddress]] = []
    pauses: list[float] = []

    async def forget(_, ips: Collection[IPAddress]) -> None:
        tried.append(set(ips))
        if len(tried) <= failures:
            raise OSError("No buffer space available")

    monkeypatch.setattr(snat, "flush_returning", forget)
    netlink = Netlink()
    nat = SourceNAT(NODE1, MACMark(NODE1), netlink)
    nat.again = pauses.append
    with Namespace(unique("aoeg")) as namespace, inside(namespace.path):
        try:
            await nat.apply([])
            await nat.apply(IPS)
            for _ in range(10):
                await nat.apply(IPS[:1])
        finally:
            netlink.close()
    assert tried[:2] == [{local.ip for local in IPS}, {IPS[0].ip}]
    assert pauses == list(snat.PAUSES[:failures])
    assert len(tried) == len(pauses) + 1


@pytest.mark.lab
def test_connections_of_one_address_are_forgotten() -> None:
    code = """
import ipaddress
from agent.host.deprecated_conntrack import flush_snat_connections
ips = [ipaddress.ip_address(ip) for ip in ("192.0.2.1", "192.0.2.9", "2001:db8::1")]
print(flush_snat_connections(ips), flush_snat_connections(ips))
"""
    with Namespace(unique("aoeg")) as namespace:
        # The kernel follows connections where a rule asks for them.
        namespace.run("nft", "add table inet t; add chain inet t c { type filter hook output priority 0; }")
        namespace.run("nft", "add rule inet t c ct state new accept")
        for address in ("192.0.2.1/24", "192.0.2.2/24", "2001:db8::1/64", "2001:db8::2/64"):
            more = ("nodad",) if ":" in address else ()
            namespace.run("ip", "addr", "add", address, "dev", "lo", *more)
        send = (
            "import socket, sys\n"
            "for port in range(5000, 5300):\n"
            "    for ip, to in (('192.0.2.1', '127.0.0.1'), ('192.0.2.2', '192.0.2.1'),\n"
            "                   ('2001:db8::1', '::1')):\n"
            "        kind = socket.AF_INET6 if ':' in ip else socket.AF_INET\n"
            "        with socket.socket(kind, socket.SOCK_DGRAM) as sock:\n"
            "            sock.bind((ip, port)); sock.sendto(b'', (to, 9))\n"
        )
        namespace.run(sys.executable, "-c", send)
        forgotten = namespace.run(sys.executable, "-c", code).split()
        left = int(namespace.run("cat", "/proc/sys/net/netfilter/nf_conntrack_count"))
    assert forgotten == ["600", "0"]  # not those that others have opened to the address
    assert left == 300

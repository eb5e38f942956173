"""Whoever has something in the host hears of it when somebody else changes that, and is left alone by what
the agent itself does."""

from __future__ import annotations

import ipaddress
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator

import pytest
import pytest_asyncio

from agent.host.hostwatch import HostSubscription
from agent.host.netlink import Netlink
from agent.host.nft import Table
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

CHAINS = "  chain own {\n    counter drop\n  }\n"
ROUTE = ("198.51.100.0/24", "dev", "gw", "proto", "97")
HOP = ("192.0.2.7", "lladdr", "aa:bb:cc:dd:ee:ff", "dev", "gw")


class Owner:
    """Has something of each kind, and counts how often it is told."""

    def __init__(self, netlink: Netlink, device: int) -> None:
        self.told = 0
        self.table = Table("inet antrea-own")
        concern = HostSubscription(
            self._count, tables=(self.table,), routes=97, routing_tables=range(101, 103)
        )
        concern.links = frozenset((device,))
        concern.neighbors = frozenset((ipaddress.ip_address(HOP[0]).packed,))
        concern.settings = {"net/ipv4/ip_forward": "1"}
        netlink.watch.follow(concern)

    def _count(self) -> None:
        self.told += 1

    async def hears(self, since: int = 0) -> int:
        await eventually(lambda: self.told > since, timeout=15)
        return self.told


@pytest.fixture(scope="module")
def host() -> Iterator[Namespace]:
    with Namespace(unique("watch")) as made, inside(made.path):
        for name in ("gw", "pod"):
            made.run("ip", "link", "add", name, "type", "bridge")
            made.run("ip", "link", "set", name, "up")
        made.run("ip", "addr", "add", "192.0.2.1/24", "dev", "gw")
        made.run("ip", "route", "add", *ROUTE)
        made.run("ip", "neigh", "add", *HOP, "nud", "permanent")
        made.run("ip", "rule", "add", "fwmark", "1", "table", "101")
        made.run("ip", "route", "add", "default", "dev", "gw", "table", "102")
        made.run("sysctl", "-qw", "net.ipv4.ip_forward=1")
        yield made


@pytest_asyncio.fixture
async def netlink(host: Namespace) -> AsyncIterator[Netlink]:
    made = Netlink()
    yield made
    made.close()


@pytest_asyncio.fixture
async def owner(netlink: Netlink) -> Owner:
    made = Owner(netlink, socket.if_nametoindex("gw"))
    await made.table.replace(CHAINS)
    await netlink.watch.start()
    await made.hears()  # until now nobody was watching
    return made


@pytest.mark.parametrize(
    ("damage", "repair"),
    [
        ("nft flush ruleset", ""),
        ("nft add rule inet antrea-own own accept", ""),
        ("ip route del 198.51.100.0/24", "ip route add " + " ".join(ROUTE)),
        ("ip route replace 198.51.100.0/24 dev pod", "ip route replace " + " ".join(ROUTE)),
        ("ip route flush table 102", "ip route add default dev gw table 102"),
        ("ip rule del fwmark 1 table 101", "ip rule add fwmark 1 table 101"),
        ("ip neigh del 192.0.2.7 dev gw", "ip neigh add " + " ".join(HOP) + " nud permanent"),
        ("ip addr add 192.0.2.2/24 dev gw", "ip addr del 192.0.2.2/24 dev gw"),
        ("ip link set gw mtu 1400", "ip link set gw mtu 1500"),
        ("sysctl -qw net.ipv4.ip_forward=0", "sysctl -qw net.ipv4.ip_forward=1"),
    ],
)
async def test_what_somebody_else_changes_is_told(
    host: Namespace, owner: Owner, damage: str, repair: str
) -> None:
    told = owner.told
    host.run(*damage.split())
    await owner.hears(since=told)
    if repair:
        host.run(*repair.split())


async def test_what_the_agent_or_nobody_concerned_does_is_not_told(
    host: Namespace, netlink: Netlink, owner: Owner
) -> None:
    index = socket.if_nametoindex("gw")

    async def replaced() -> None:
        await owner.table.replace(CHAINS.replace("drop", "accept"))

    async def routed() -> None:
        await netlink.run(lambda ipr: ipr.route("add", dst="203.0.113.0/24", oif=index, proto=97))
        await netlink.run(lambda ipr: ipr.route("del", dst="203.0.113.0/24", oif=index, proto=97))

    async def pod() -> None:
        host.run("ip", "link", "add", "new", "type", "veth", "peer", "name", "other")
        host.run("ip", "link", "set", "new", "up")
        host.run("ip", "route", "add", "203.0.113.9", "dev", "pod")
        host.run("ip", "link", "del", "new")
        host.run("ip", "route", "del", "203.0.113.9", "dev", "pod")
        host.run("nft", "add table inet other; add chain inet other antrea-own; delete table inet other")

    deeds: list[Callable[[], Awaitable[None]]] = [replaced, routed, pod]
    for deed in deeds:
        told = owner.told
        await deed()
        # What comes later is heard later: by then the owner would have been told.
        later, heard = Owner(netlink, socket.if_nametoindex("pod")), owner.told
        host.run("ip", "link", "set", "pod", "alias", deed.__name__)
        await later.hears()
        assert (deed.__name__, heard, owner.told) == (deed.__name__, told, told)

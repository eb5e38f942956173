"""The released classes that clean up the UDP entries of Services, which are adapters to the reconciler."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Collection, Iterator
from ipaddress import ip_address
from typing import Any

import pytest

from agent.features.proxy.deprecated_conntrack import Connection, StaleConnections, SwitchTracker
from agent.features.proxy.model import BalancedPort, Endpoint, Frontend, FrontendType, PortKey
from agent.net.frame import frame
from runtime.tasks import Supervisor
from tests.support.ovs import Namespace, OpenVSwitch, unique
from tests.support.patience import stretched
from tests.support.waiting import eventually

DNS, OTHER = PortKey("n", "dns", "", 4), PortKey("n", "other", "", 4)


def port(address: str, *endpoints: int, protocol: str = "UDP") -> BalancedPort:
    frontends = (
        Frontend(FrontendType.CLUSTER_IP, ip_address(address), 53),
        Frontend(FrontendType.NODE_PORT, None, 30053),
    )
    found = tuple(Endpoint(ip_address(f"10.0.0.{each}"), 5353) for each in endpoints)
    return BalancedPort(protocol, frontends, found)


def connection(to: str, endpoint: int) -> Connection:
    ip, _, number = to.partition(":")
    return Connection((ip_address(ip), int(number or 53)), (ip_address(f"10.0.0.{endpoint}"), 5353), to)


class Tracker:
    """Remembers connections, and fails when it is told to."""

    def __init__(self, *connections: Connection) -> None:
        self.connections = list(connections)
        self.looks = 0
        self.broken = False
        self.meanwhile: Any = lambda: None

    async def balanced(self, version: int) -> list[Connection]:
        if self.broken:
            self.broken = False
            raise OSError("no")
        self.looks += 1
        self.meanwhile()
        return [each for each in self.connections if each.destination[0].version == version]

    async def forget(self, version: int, connections: Collection[Connection]) -> None:
        self.connections = [each for each in self.connections if each not in connections]

    @property
    def left(self) -> list[str]:
        return [f"{each.destination[0]} {int(each.endpoint[0]) & 0xFF}" for each in self.connections]


@pytest.fixture
async def supervisor(virtual_time: None) -> Any:
    supervisor = Supervisor()
    yield supervisor
    await supervisor.close()


async def test_connections_end_with_their_endpoint(supervisor: Supervisor) -> None:
    tracker = Tracker(
        connection("10.96.0.1", 1), connection("10.96.0.1", 2), connection("192.0.2.1:30053", 2),
        connection("10.96.0.9", 1),  # its Service went while no agent was there
    )  # fmt: skip
    stale = StaleConnections(tracker)
    supervisor.start("stale", stale.run)
    stale.apply({DNS: port("10.96.0.1", 1, 2)})
    await eventually(lambda: tracker.looks == 2, timeout=20, interval=0.01)  # both IP versions
    assert tracker.left == ["10.96.0.1 1", "10.96.0.1 2", "192.0.2.1 2"]
    stale.apply({DNS: port("10.96.0.1", 1, 3), OTHER: port("10.96.0.2", protocol="TCP")})
    await eventually(lambda: tracker.left == ["10.96.0.1 1"], timeout=20)
    await asyncio.sleep(60)
    tracker.broken = True
    stale.apply({DNS: None})
    await eventually(lambda: tracker.left == [], timeout=20)


@pytest.mark.parametrize(("created", "flushed"), [(0.01, 0.6), (5, 5.6)])
@pytest.mark.parametrize("since_last_removal", [0.1, 3, 60])
async def test_entries_that_cached_flows_create_after_the_commit_are_flushed(
    supervisor: Supervisor, since_last_removal: float, created: float, flushed: float
) -> None:
    tracker = Tracker(connection("10.96.0.1", 1))
    stale = StaleConnections(tracker)
    supervisor.start("stale", stale.run)
    stale.apply({DNS: port("10.96.0.1", 1, 2, 3)})
    stale.apply({DNS: port("10.96.0.1", 1, 2)})
    await asyncio.sleep(since_last_removal)
    stale.apply({DNS: port("10.96.0.1", 1)})
    await asyncio.sleep(created)
    tracker.connections.append(connection("10.96.0.1", 2))
    await asyncio.sleep(flushed - created)
    assert tracker.left == ["10.96.0.1 1"]


# The real ones. Of three clients one was balanced to an endpoint that is gone; others are not the proxy's.

IN_KERNEL = """
import asyncio
from agent.features.proxy.deprecated_conntrack import KernelTracker

async def main():
    tracker = KernelTracker()
    for version in (4, 6):
        found = await tracker.balanced(version)
        print(*sorted(f"{to[0]} {to[1]} {by[0]} {by[1]}" for to, by, _ in found))
        await tracker.forget(version, found[:1])
        print(len(await tracker.balanced(version)))

asyncio.run(main())
"""
RULES = """
table inet t {
  chain zones { type filter hook output priority raw;
    ip daddr 10.96.0.1 ct zone set 65520
    ip6 daddr fd00::1 ct zone set 65510
  }
  chain nat { type nat hook output priority -100;
    ip daddr 10.96.0.1 udp dport 53 dnat ip to 127.0.0.2:5353
    ip6 daddr fd00::1 udp dport 53 dnat ip6 to [fd00::2]:5353
  }
  chain marks { type filter hook output priority 0;
    udp dport 5353 ct mark set 0x13
    ct state new accept
  }
}
"""


@pytest.mark.lab
def test_the_kernel_forgets_connections() -> None:
    send = (
        "import socket\n"
        "for to, port in (('10.96.0.1', 53), ('10.96.0.1', 54), ('fd00::1', 53), ('127.0.0.1', 5353)):\n"
        "    for _ in range(2):\n"
        "        kind = socket.AF_INET6 if ':' in to else socket.AF_INET\n"
        "        with socket.socket(kind, socket.SOCK_DGRAM) as sock:\n"
        "            sock.sendto(b'', (to, port))\n"
    )
    with Namespace(unique("aopc")) as namespace:
        for address in ("10.96.0.1/32", "127.0.0.2/32", "fd00::1/128", "fd00::2/128"):
            more = ("nodad",) if ":" in address else ()
            namespace.run("ip", "addr", "add", address, "dev", "lo", *more)
        subprocess.run(
            namespace.command("nft", "-f", "-"), input=RULES, text=True, check=True, timeout=stretched(10)
        )
        namespace.run(sys.executable, "-c", send)
        lines = namespace.run(sys.executable, "-c", IN_KERNEL).splitlines()
    both = ("10.96.0.1 53 127.0.0.2 5353", "fd00::1 53 fd00::2 5353")
    assert lines == [line for each in both for line in (f"{each} {each}", "1")]


@pytest.fixture(scope="module")
def ovs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenVSwitch]:
    with OpenVSwitch(tmp_path_factory.mktemp("ovs"), unique("aopc")) as ovs:
        ovs.vsctl("add-br", "br-int", "--", "set", "bridge", "br-int", "datapath_type=netdev")
        yield ovs


@pytest.mark.lab
async def test_vswitchd_forgets_connections(ovs: OpenVSwitch) -> None:
    for version, client, service, endpoint in (
        (4, "10.0.0.9", "10.96.0.1", "10.0.0.1"),
        (6, "fd00::9", "fd00:96::1", "fd00::1"),
    ):
        zone = {4: 65520, 6: 65510}[version]
        for source, target, mark in ((1001, 53, 0x13), (1002, 53, 0x13), (1003, 54, 3)):
            datagram = b"".join(number.to_bytes(2, "big") for number in (source, target, 8, 0))
            addresses = ip_address(client).packed, ip_address(service).packed
            packet = frame(bytes(6), bytes(6), *addresses, 17, datagram, 64)
            to = f"[{endpoint}]" if version == 6 else endpoint
            actions = f"ct(commit,zone={zone},nat(dst={to}:5353),exec(set_field:{mark}->ct_mark))"
            sent = f"in_port=controller packet={packet.hex()} actions={actions}"
            ovs.ofctl("packet-out", ovs.bridge("br-int"), sent)
        tracker = SwitchTracker(lambda: ovs.vswitchd_control)
        found = await tracker.balanced(version)
        ends = (ip_address(service), 53), (ip_address(endpoint), 5353)
        assert [each[:2] for each in found] == [ends, ends]
        await tracker.forget(version, found[:1])
        assert await tracker.balanced(version) == found[1:]

"""Fill the conntrack and neighbor tables. Their limits belong to the whole machine, so this needs a guest."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from ipaddress import ip_address
from pathlib import Path

import pytest

from agent.features.hosttables import conntrack
from agent.features.hosttables.neighbors import NeighborTable, read_statistics
from runtime.health import LASTING
from tests.agent.hostips.segment import Segment
from tests.support.ovs import Namespace
from tests.support.podnet import inside

pytestmark = pytest.mark.kernel

SetSysctl = Callable[[str, int], None]


@pytest.fixture
def sysctl() -> Iterator[SetSysctl]:
    with ExitStack() as stack:

        def write(key: str, value: int) -> None:
            path = Path("/proc/sys/net", key)
            stack.callback(path.write_text, path.read_text())
            path.write_text(str(value))

        yield write


@pytest.fixture
def host() -> Iterator[Namespace]:
    with Segment("tabl") as segment:
        yield segment.add("a", 1)


async def levels(table: NeighborTable | conntrack.KernelConntrack) -> list[tuple[str, str]]:
    await table.poll()
    return [(each.severity, each.cause) for each in table.findings()]


@pytest.mark.usefixtures("virtual_time")
@pytest.mark.parametrize(("version", "subnet"), [(4, "192.0.2.0"), (6, "2001:db8::")])
async def test_neighbor_table(host: Namespace, sysctl: SetSysctl, version: int, subnet: str) -> None:
    def add(numbers: range, state: str) -> None:
        """Entries that are being resolved cannot be evicted."""
        for number in numbers:
            address = str(ip_address(subnet) + number)
            if state == "permanent":
                host.run("ip", "neigh", "add", address, "lladdr", "02:00:00:00:00:01", "dev", "eth0")
            else:
                with suppress(OSError):
                    sock.sendto(b"", (address, 9))

    table, limit = NeighborTable(version), read_statistics(version).entries + 100
    name = f"ipv{version}/neigh/default/gc_thresh"
    sysctl(f"{name}2", limit // 2)
    sysctl(f"{name}3", limit)
    host.run("sysctl", f"net.ipv{version}.neigh.eth0.retrans_time_ms=600000")
    with inside(host.path):
        sock = socket.socket(socket.AF_INET if version == 4 else socket.AF_INET6, socket.SOCK_DGRAM)
    with sock:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
        assert await levels(table) == []
        add(range(10, 110), "permanent")
        assert await levels(table) == [], "permanent entries do not count"
        host.run("ip", "neigh", "flush", "dev", "eth0", "nud", "permanent")
        add(range(110, 110 + limit - 3 - read_statistics(version).entries), "incomplete")
        cause = f"The kernel's IPv{version} neighbor table is {{}}. Its limit is {limit} entries."
        assert await levels(table) == [("warning", cause.format("nearly full"))]
        add(range(10, 110), "incomplete")
        full = cause.format("full, so packets to new neighbors are dropped")
        assert await levels(table) == [("failure", full)]
        await asyncio.sleep(LASTING + 1)
        assert await levels(table) == [("warning", cause.format("nearly full"))]
        add(range(10, 110), "incomplete")
        assert await levels(table) == [("failure", full)]
        sysctl(f"{name}3", 2 * limit)
        assert await levels(table) == []


async def test_conntrack_table(sysctl: SetSysctl) -> None:
    """It runs in the guest's own network namespace, because each one has its own count."""
    table = conntrack.KernelConntrack(export=True)

    async def nft(script: str) -> None:
        assert await (await asyncio.create_subprocess_exec("nft", script)).wait() == 0

    await nft("table ip full { chain out { type filter hook output priority 0; ct state new counter; }; }")
    try:
        sysctl("netfilter/nf_conntrack_udp_timeout", 600)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            for port in range(20_000, 21_000):
                sock.sendto(b"", ("127.0.0.1", port))
        used = int(await asyncio.to_thread(Path("/proc/sys/net/netfilter/nf_conntrack_count").read_text))
        for limit, expected in ((used * 100 // 93, ["warning"]), (used, ["failure"]), (2 * used, [])):
            sysctl("netfilter/nf_conntrack_max", limit)
            found = await levels(table)
            assert [severity for severity, _ in found] == expected
            assert all(f"Its limit is {limit:,} entries." in cause for _, cause in found)
    finally:
        await nft("delete table ip full")

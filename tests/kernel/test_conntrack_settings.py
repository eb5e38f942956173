"""The size of the conntrack table belongs to the whole machine, so only a guest kernel can test it."""

from __future__ import annotations

import asyncio
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.features.conntracksettings.sysctls import raise_sysctls, table_size
from client.resources import GROUP_EVENTS
from tests.e2e.conntracksettings import (
    TIMEOUT,
    test_half_closed_connections_are_tracked_for_an_hour,
    test_restarted_agent_raises_conntrack_timeouts_and_lowers_none,
)
from tests.e2e.servicelab import ServiceLab
from tests.e2e.test_services import world
from tests.support.waiting import eventually

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(400)]

__all__ = [
    "test_half_closed_connections_are_tracked_for_an_hour",
    "test_restarted_agent_raises_conntrack_timeouts_and_lowers_none",
    "world",
]

NAMES = ("max", "buckets", "tcp_timeout_close_wait")
PATHS = [Path(f"/proc/sys/net/netfilter/nf_conntrack_{name}") for name in NAMES]


def read() -> list[int]:
    return [int(path.read_text()) for path in PATHS]


def write(values: list[int]) -> None:
    for path, value in zip(PATHS, values, strict=True):
        path.write_text(str(value))


@pytest.fixture
def restored() -> Iterator[None]:
    before = read()
    yield
    write(before)


@pytest.mark.usefixtures("restored")
@pytest.mark.parametrize(
    ("cores", "before", "after"),
    [
        (1, [65536, 16384, 60], [131072, 32768, 3600]),
        (8, [65536, 16384, 60], [262144, 65536, 3600]),
        (1, [500000, 65536, 7200], [500000, 65536, 7200]),
        (1, [0, 16384, 60], [0, 32768, 3600]),
    ],
    ids=["minimum", "per core", "raised", "unlimited"],
)
def test_table_only_grows(cores: int, before: list[int], after: list[int]) -> None:
    write(before)
    assert raise_sysctls(table_size(cores)) == []
    assert read() == after


@pytest.mark.usefixtures("restored")
def test_read_only_sysctls_are_reported_with_the_remedy() -> None:
    write([131072, 32768, 60])
    program = f"from {raise_sysctls.__module__} import raise_sysctls; print(*raise_sysctls(131072))"
    script = f"mount -o bind,ro /proc/sys /proc/sys; {sys.executable} -c '{program}'"
    assert subprocess.check_output(["unshare", "--mount", "sh", "-ec", script], text=True) == (
        "The agent cannot raise the sysctl net.netfilter.nf_conntrack_tcp_timeout_close_wait to 3600: "
        "Read-only file system. Set it on the machine, for example in /etc/sysctl.d.\n"
    )


@pytest.mark.usefixtures("restored")
async def test_node_in_a_container_reports_a_small_table_and_leaves_it(world: ServiceLab) -> None:
    async def events() -> str:
        return (await world.client.get(GROUP_EVENTS.path())).decode()

    write([65536, 16384, 60])
    async with world.new_agent("node-2"):
        await asyncio.to_thread(world.lab.kill, "node-2/antrea-agent")

    async def is_reported() -> bool:
        return "nf_conntrack_max to 131072: it belongs to the whole machine" in await events()

    await eventually(is_reported, timeout=TIMEOUT)
    assert read() == [65536, 16384, 60]

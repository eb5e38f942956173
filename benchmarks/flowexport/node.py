"""Measure flow export on a node: ``python -m benchmarks.flowexport --only node`` (root, Open vSwitch).

Uses real conntrack tables in a network namespace, with connections from one Pod to 1,000 servers. Times are
this process's CPU seconds, including the kernel's share but not vswitchd's. They cover the first poll, polls
after traffic on a new random tenth of the connections (the second; median and maximum of the 12th to 26th),
and a poll after traffic on all. "dump" is the kernel's time to list them all. The userspace datapath rows
have no traffic or counters. Records go to loopback as IPFIX. Rows above net.netfilter.nf_conntrack_max stay
empty.
"""

from __future__ import annotations

import asyncio
import collections
import functools
import ipaddress
import multiprocessing
import os
import random
import statistics
import tempfile
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any
from unittest import mock

from agent.datapath.pipeline import conntrack
from agent.datapath.pipeline.client import FlowProgrammer
from agent.datapath.pipeline.registers import ZONE
from agent.features.flowexport.counters import Counters
from agent.features.flowexport.kernel import KernelConntrack
from agent.features.flowexport.lookups import Lookups
from agent.features.flowexport.userspace import UserspaceConntrack
from agent.host.conntrack import connect, dump
from benchmarks import common
from client import flowsenders
from runtime.garbage import configure_gc
from tests.agent.flowexport.parts import ALLOWED, POD, Parts, send, tracked_namespace
from tests.agent.pipeline.nodes import NODE1
from tests.support.ovs import OpenVSwitch, unique

TITLE = "Flow export on a node"
COLUMNS = (
    "conntrack",
    "first poll s",
    "second poll s",
    "poll s",
    "longest poll s",
    "all busy s",
    "dump s",
    "longest step ms",
    "MB",
    "records/s",
)
ROWS = {
    f"node, {datapath}, {count:,}": (datapath, count)
    for datapath, counts in (
        ("kernel", (10_000, 100_000, 250_000, 500_000)),
        ("userspace", (10_000, 100_000, 500_000)),
    )
    for count in counts
}


class Stopwatch:
    """Measure CPU time, which depends little on the machine's load."""

    longest = 0.0

    async def time(self, work: Awaitable[object]) -> float:
        run = asyncio.Handle._run

        def timed(handle: asyncio.Handle) -> None:
            began = time.thread_time()
            run(handle)
            if asyncio.Handle._run is timed:  # exclude the step in which the caller resumes
                self.longest = max(self.longest, time.thread_time() - began)

        with mock.patch.object(asyncio.Handle, "_run", timed):
            began = time.process_time()
            await asyncio.ensure_future(work)
            return time.process_time() - began


def _megabytes() -> float:
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6


async def _export(parts: Parts, count: int) -> None:
    async with await asyncio.get_running_loop().create_server(asyncio.Protocol, "127.0.0.1", 0) as server:
        sender = await flowsenders.connect(*server.sockets[0].getsockname(), "tcp", observation_domain=1)
        for batch in parts.backlog.due(parts.tracker.now, 1):
            await sender.send(batch)
            count -= len(batch)
        await sender.close()
    assert count == 0, f"{count} records are missing"


async def _polls(
    parts: Parts,
    table: KernelConntrack | UserspaceConntrack,
    count: int,
    traffic: Callable[[list[int]], None] | None,
) -> dict[str, Any]:
    async def poll(every: int = 0) -> float:
        if traffic and every:
            traffic(sorted(chance.sample(range(count), count // every)))
        parts.tracker.begin_poll()
        taken = await watch.time(table.poll())
        assert len(table.known) == count
        return taken

    watch, before, parts.backlog.living = Stopwatch(), _megabytes(), table.known
    chance = random.Random(0)
    first, later = await poll(), [await poll(10) for _ in range(common.size(25, smoke=11))]
    return {
        "first poll s": first,
        "second poll s": later[0],
        "poll s": statistics.median(later[10:]),
        "longest poll s": max(later[10:]),
        "all busy s": await poll(1) if traffic else None,
        "MB": _megabytes() - before,
        "records/s": round(count / await watch.time(_export(parts, count)), -3),
        "longest step ms": 1000 * watch.longest,
    }


async def _userspace(parts: Parts, count: int) -> dict[str, Any]:
    with tempfile.TemporaryDirectory() as directory, OpenVSwitch(Path(directory), unique("afeb")) as ovs:
        ovs.vsctl("add-br", "br-int", "--", "set", "bridge", "br-int", "datapath_type=netdev")
        ovs.vsctl(
            "--id=@d", "create", "Datapath", "datapath_version=0",
            "--", "set", "Open_vSwitch", ".", "datapaths:netdev=@d",
        )  # fmt: skip
        ovs.vsctl("add-zone-tp", "netdev", f"zone={ZONE[4]}", "udp_first=600", "udp_single=600")
        programmer = FlowProgrammer(ovs.run_dir / "br-int.mgmt", NODE1, Path(directory))
        await programmer.start()
        pod = ipaddress.ip_address(POD)
        for number in range(count):
            port, server = divmod(number, 1000)
            entry = conntrack.Connection("udp", pod, pod + 1 + server, 10_000 + port, 53, ZONE[4], ALLOWED, 0)
            programmer.send(functools.partial(conntrack.restoring_message, connection=entry))
            if server == 999:
                await programmer.barrier()
        table = UserspaceConntrack(parts.tracker, lambda: ovs.vswitchd_control, Counters(programmer, 0))
        try:
            return await _polls(parts, table, count, None)
        finally:
            await programmer.stop()


def _row(datapath: str, count: int) -> dict[str, Any]:
    count = common.size(count, smoke=1000)
    configure_gc()
    parts = Parts()
    if datapath == "userspace":
        return asyncio.run(_userspace(parts, count))
    with tracked_namespace():
        if count > int(Path("/proc/sys/net/netfilter/nf_conntrack_max").read_text()):
            return {}
        send(range(count))
        began = time.process_time()
        with connect() as sock:
            collections.deque(dump(sock), maxlen=0)
        alone = {"dump s": time.process_time() - began}
        return alone | asyncio.run(_polls(parts, KernelConntrack(parts.tracker, Lookups()), count, send))


def measure(row: str, progress: common.Progress) -> dict[str, Any]:
    """Measure a row in a new process, so that earlier rows do not affect its memory use."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        return pool.submit(_row, *ROWS[row]).result()

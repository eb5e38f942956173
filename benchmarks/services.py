"""Measure how fast Services are programmed: ``python -m benchmarks.services`` (root, Open vSwitch).

10,000 Services with 10 endpoints each take the agent's code path, from the proxy's desired state through
ServiceFlows and FlowProgrammer to the commit reply:

    first installation   into an empty switch
    restart              a new process with the previous one's state and flows
    one endpoint         replace one endpoint of one Service, repeatedly

``mods`` counts the modifications sent. ``longest step ms`` is the longest CPU time for which the event loop
was blocked, delaying CNI requests and packet-ins. It includes garbage collections, of which ``collection ms``
is the longest.
"""

from __future__ import annotations

import asyncio
import ipaddress
import json
import random
import subprocess
import sys
import time
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any

from agent.datapath.pipeline.client import FlowProgrammer, GroupNumbers
from agent.features.proxy.model import BalancedPort, Endpoint, Frontend, FrontendType, PortKey
from agent.features.proxy.service_flows import ServiceFlows
from benchmarks import common
from benchmarks.flows import NODE, with_bridge
from benchmarks.node import percentiles
from benchmarks.policies import time_collections
from benchmarks.steps import Clock, memory
from runtime.pace import Pace

SERVICES, ENDPOINTS = 10_000, 10
CHANGES = 300
AT_ONCE = 5  # Services that the proxy applies per step

FIRST = "first installation"
RESTART = "restart"
CHANGE = "one endpoint"
ROWS = (FIRST, RESTART, CHANGE)
COLUMNS = (
    "row",
    "Services",
    "flows",
    "groups",
    "mods",
    "s",
    "p50 ms",
    "p99 ms",
    "samples",
    "longest step ms",
    "collection ms",
    "MB",
)

Ports = dict[PortKey, BalancedPort]


def _service_count() -> int:
    return common.size(SERVICES, smoke=10)


def key(number: int) -> PortKey:
    return PortKey(f"namespace-{number // 100}", f"service-{number}", "http", 4)


def port(number: int, replaced: int = 0) -> BalancedPort:
    """Return a Service port. Each value of ``replaced`` gives its first endpoint a different IP."""
    first = int(ipaddress.ip_address("10.128.0.0")) + number * ENDPOINTS
    addresses = [first + last for last in range(ENDPOINTS)]
    if replaced:
        addresses[0] = int(ipaddress.ip_address("10.64.0.0")) + replaced
    endpoints = tuple(
        Endpoint(ipaddress.IPv4Address(address), 8080, local=not last, remote=bool(last))
        for last, address in enumerate(addresses)
    )
    virtual = ipaddress.IPv4Address(int(ipaddress.ip_address("10.96.0.0")) + number)
    return BalancedPort("TCP", (Frontend(FrontendType.CLUSTER_IP, virtual, 80),), endpoints)


class Side:
    """The agent's Service flow programming components."""

    def __init__(self, socket: str, run_dir: Path) -> None:
        node = replace(NODE, proxy=True)
        self.numbers = GroupNumbers(run_dir / "group-numbers")
        self.programmer = FlowProgrammer(socket, node, run_dir)
        self.services = ServiceFlows(self.programmer, node, self.numbers)
        self.services.install_static()

    async def apply(self, ports: Ports) -> None:
        """Apply the ports in small batches, as the proxy does."""
        pace, items = Pace(), iter(ports.items())
        while batch := dict(islice(items, AT_ONCE)):
            self.services.apply(batch)
            if pace.due():
                await pace.yield_to_loop()

    async def know(self, ports: Ports) -> int:
        """Connect, install all Services and return the number of modifications sent."""
        await self.programmer.start()
        sent = (await self.programmer.synchronize(keep_unclaimed=True)).total
        await self.apply(ports)
        result = await self.programmer.commit()
        if result.failures:
            sys.exit(f"the switch refused flows: {result.failures[0]}")
        self.services.forget_unknown()
        return sent + result.total + (await self.programmer.prune()).total

    async def stop(self) -> None:
        await self.programmer.stop()
        self.numbers.close()


async def _known(socket: str, run_dir: Path) -> tuple[Side, dict[str, Any], Clock]:
    """Install all Services and return the components, the measurements and the clock."""
    collections = time_collections()
    ports = {key(number): port(number) for number in range(_service_count())}
    clock = Clock()
    clock.start(turns=False)
    began = time.perf_counter()
    side = Side(socket, run_dir)
    mods = await side.know(ports)
    seconds = time.perf_counter() - began
    await asyncio.sleep(0)  # ends the last step
    return side, {
        "Services": len(ports), "flows": len(side.programmer._installer.installed),
        "groups": len(side.programmer.groups_there()), "mods": mods, "s": seconds,
        "longest step ms": max(clock.steps) * 1000, "collection ms": max(collections) * 1000,
        "MB": memory("VmRSS:"),
    }, clock  # fmt: skip


async def _changes(side: Side, clock: Clock) -> dict[str, Any]:
    await asyncio.sleep(0)  # keep earlier work out of the measured steps
    clock.reset()
    chosen = random.Random(1)
    milliseconds, mods = [], 0
    for replaced in range(1, common.size(CHANGES, smoke=2) + 1):
        number = chosen.randrange(_service_count())
        change = {key(number): port(number, replaced)}
        began = time.perf_counter()
        side.services.apply(change)
        mods += (await side.programmer.commit()).total
        milliseconds.append((time.perf_counter() - began) * 1000)
    return {"mods": mods, **percentiles(milliseconds), "longest step ms": max(clock.steps) * 1000}


async def measured(socket: str, run_dir: Path) -> dict[str, dict[str, Any]]:
    """Measure all rows, each starting from the state that the previous one left."""
    command = [sys.executable, "-m", "benchmarks.services", "--agent", socket, str(run_dir)]
    found = {}
    for row in (FIRST, RESTART):
        answer = await asyncio.to_thread(
            subprocess.run, command, capture_output=True, text=True, check=False, timeout=common.TIMEOUT
        )
        if answer.returncode != 0:
            sys.exit(f"the agent's side failed: {answer.stderr}")
        found[row], found[CHANGE] = json.loads(answer.stdout)
        if row == FIRST and found[row]["mods"] == 0:
            sys.exit("the switch was not empty")
    return found


async def agent(socket: str, run_dir: Path) -> None:
    """Install all Services, change some, restore them and print the measurements."""
    side, start, clock = await _known(socket, run_dir)
    changes = await _changes(side, clock)
    await side.apply({key(number): port(number) for number in range(_service_count())})
    await side.programmer.commit()
    print(json.dumps([start, changes]), flush=True)
    await side.stop()


def main() -> None:
    if sys.argv[1:2] == ["--agent"]:
        asyncio.run(agent(sys.argv[2], Path(sys.argv[3])))
        return
    arguments = common.parser("From decided Services to OVS's answer.", ROWS).parse_args()
    rows = common.chosen(ROWS, arguments.only)
    common.Progress()(f"{SERVICES:,} Services with {ENDPOINTS} endpoints each")
    found = with_bridge(measured)
    common.finish(
        "Services in Open vSwitch", COLUMNS, [{"row": row, **found[row]} for row in rows], arguments
    )


if __name__ == "__main__":
    main()

"""Measure how fast Services reach the host network: ``python -m benchmarks.hostservices`` (root).

HostServices (``proxyAll``) programs 10,000 Services, each with a NodePort and a load balancer IP, into the
nftables rules and routes of a network namespace:

    first installation   into an empty namespace
    another NodePort     change one Service's NodePort, repeatedly
    flushed              from ``nft flush ruleset`` until the rules are restored

``longest step ms`` is the longest CPU time for which the event loop was blocked, delaying CNI requests.
"""

from __future__ import annotations

import asyncio
import gc
import ipaddress
import time
from typing import Any

from agent.features.proxy.host import HostServices
from agent.features.proxy.model import BalancedPort, Frontend, FrontendType, PortKey
from agent.host.netlink import Netlink
from benchmarks import common
from benchmarks.node import percentiles
from benchmarks.steps import Clock
from tests.agent.proxy.hostworld import NODE, World, world
from tests.support.podnet import inside
from tests.support.waiting import eventually

SERVICES = 10_000
CHANGES = 100
NODES = 5_000
FIRST, CHANGE, FLUSHED = ROWS = ("first installation", "another NodePort", "flushed")
COLUMNS = ("row", "Services", "s", "p50 ms", "p99 ms", "samples", "longest step ms")


def service(number: int, node_port: int = 0) -> tuple[PortKey, BalancedPort]:
    frontends = (
        Frontend(FrontendType.CLUSTER_IP, ipaddress.IPv4Address("10.96.0.1") + number, 80),
        Frontend(FrontendType.NODE_PORT, None, node_port or 20_000 + number),
        Frontend(FrontendType.LOAD_BALANCER, ipaddress.IPv4Address("198.18.0.1") + number, 80),
    )
    return PortKey("default", f"service-{number}", "", 4), BalancedPort("TCP", frontends, ())


async def measured(there: World) -> dict[str, dict[str, Any]]:
    count, changes, node_count = common.size((SERVICES, CHANGES, NODES), smoke=(5, 2, 5))
    nodes = [ipaddress.IPv4Address("172.16.0.1") + number for number in range(node_count)]
    host = HostServices(Netlink(), NODE, untouched=lambda: nodes)
    services = dict(service(number) for number in range(count))
    gc.collect()
    gc.freeze()
    clock = Clock()
    clock.start(turns=False)
    running = asyncio.create_task(host.run())
    found: dict[str, dict[str, Any]] = {}

    async def figures(row: str, **others: Any) -> None:
        await common.pause(2)  # include handling the kernel's notifications
        found[row] = {"Services": count, **others, "longest step ms": max(clock.steps) * 1000}
        clock.reset()

    began = time.perf_counter()
    await host.apply(services)
    await figures(FIRST, s=time.perf_counter() - began)

    milliseconds = []
    for number in range(changes):
        change = dict([service(number, 40_000 + number)])
        began = time.perf_counter()
        await host.apply(change)
        milliseconds.append((time.perf_counter() - began) * 1000)
    await figures(CHANGE, **percentiles(milliseconds))

    await asyncio.to_thread(there.node.run, "nft", "flush", "ruleset")
    began = time.perf_counter()
    last_port = f" {40_000 + changes - 1}"
    await eventually(lambda: last_port in there.rules(), "the rules return", interval=0.05, in_thread=True)
    await figures(FLUSHED, s=time.perf_counter() - began)
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    return found


def main() -> None:
    arguments = common.parser(
        "From decided Services to the node's packet filter and routes.", ROWS
    ).parse_args()
    rows = common.chosen(ROWS, arguments.only)
    common.Progress()(f"{SERVICES:,} Services")
    with world("aobh") as there, inside(there.node.path):
        found = asyncio.run(measured(there))
    common.finish(
        "Services on a node's own network", COLUMNS, [{"row": row, **found[row]} for row in rows], arguments
    )


if __name__ == "__main__":
    main()

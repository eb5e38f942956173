"""The processor time that an agent needs to monitor the latency to 1,000 Nodes.

The peers are loopback addresses in a new network namespace, so the kernel's replies count too. A row covers a
third of an interval in real time, and a third of building and encoding one report. It needs root.
"""

from __future__ import annotations

import asyncio
import ipaddress
import os
import sys
import time

import msgspec

from agent.features.nodelatency.prober import TICK, Prober
from agent.features.nodelatency.report import build_report
from benchmarks import common

INTERVAL, TICKS, PEERS = 60, 20, 1000
ROW = f"{PEERS:,} peers every {INTERVAL} s"
_INSIDE = "ANTREA_BENCHMARK_NETNS"


async def measure() -> common.Row:
    peers, ticks = common.size((PEERS, TICKS), smoke=(5, 1))
    prober, first = Prober(), ipaddress.ip_address("127.1.0.1")
    await prober.configure(((f"node-{number}", first + number) for number in range(peers)), INTERVAL)
    for _ in range(INTERVAL):  # reach the steady state
        await prober.tick()
    started = time.process_time()
    for _ in range(ticks):
        await asyncio.sleep(TICK)
        await prober.tick()
    probing = (time.process_time() - started) / (ticks * TICK)
    started = time.process_time()
    report = msgspec.json.encode(await build_report("node", prober.targets.values()))
    reporting = (time.process_time() - started) / INTERVAL
    prober.close()
    return {
        "row": ROW,
        "reachable": sum(bool(target.reachable) for target in prober.targets.values()),
        "% of a core": 100 * (probing + reporting),
        "report, kB": len(report) // 1000,
    }


def main() -> None:
    arguments = common.parser(__doc__, [ROW]).parse_args()
    common.chosen([ROW], arguments.only)
    if _INSIDE not in os.environ:
        script = f'ip link set lo up && {_INSIDE}=1 exec "$@"'
        os.execvp("unshare", ["unshare", "--net", "sh", "-c", script, "sh", *sys.orig_argv])
    row = asyncio.run(measure())
    common.finish(f"NodeLatencyMonitor; {common.conditions()}", list(row), [row], arguments)


if __name__ == "__main__":
    main()

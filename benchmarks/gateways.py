"""Measure how long traffic between two clusters stops when a gateway dies.

    python -m benchmarks.gateways [--json FILE] [--repeat N]

A Pod on a plain node sends a datagram every 5 ms to a Pod in the other cluster. In each round, both gateways
of its cluster lose their uplink in turn. The round's "silence" is the longest gap between replies.
"""

from __future__ import annotations

import asyncio
import statistics
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from benchmarks import common
from benchmarks.failover import Asking
from lab.inventory import LabPod
from tests.e2e.multicluster import traffic
from tests.e2e.multicluster.testbed import Bed, open_bed, running_clusterset

ROWS = ["gateway lost"]
COLUMNS = ["what happens", "samples", "silence p50 ms", "longest ms"]


@dataclass
class Bench:
    bed: Bed
    client: LabPod
    server: LabPod

    async def _silence(self, gateway: str) -> float:
        await common.pause(1)  # the gateway that failed last returns to use
        probing = Asking(self.client, self.server.ips[0])
        try:
            async with traffic.cut_off(self.bed.lab(1), gateway):
                await self.bed.expect(self.client, self.server)
                await common.pause(1)
        finally:
            probing.end()
        return probing.silence * 1000

    async def measure(self, row: str, rounds: int) -> Mapping[str, Any]:
        samples = [max([await self._silence(node) for node in traffic.NODES]) for _ in range(rounds)]
        return dict(zip(COLUMNS[1:], (rounds, statistics.median(samples), max(samples)), strict=True))


@asynccontextmanager
async def running(progress: common.Progress) -> AsyncIterator[Bench]:
    progress("a lab of two clusters")
    with running_clusterset(failover=True) as clusters:
        plain = clusters.cluster(1).add_node()
        await clusters.set_gateways(1, traffic.NODES)
        async with open_bed(clusters) as bed:
            bench = Bench(bed, await bed.pod(1, "client", plain), await bed.pod(2, "server"))
            await traffic.wait_connected(bed)
            await bed.expect(bench.client, bench.server)
            yield bench


def main() -> None:
    parser = common.parser("How long traffic between clusters stops when a gateway dies.", ROWS)
    parser.add_argument("--repeat", type=common.count, default=5, help="rounds (default 5)")
    arguments = parser.parse_args()
    measured = asyncio.run(common.measure_in_turn(running, ROWS, COLUMNS[0], arguments))
    common.finish(common.conditions(), COLUMNS, measured, arguments)


if __name__ == "__main__":
    main()

"""Compare CNI ADD from an IPPool with an ordinary one: ``python -m benchmarks.ippools`` (root, Open vSwitch).

The times include the lab's API server, which validates and stores the whole pool for each allocation.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from apis.antrea.ippools import POOLS, Allocations, PodOwner
from benchmarks import common
from benchmarks.node import ADD, NodeBench
from benchmarks.realization import SPACE
from client.ippools import read_pool
from client.resources import IP_POOLS, NAMESPACES
from lab.handle import Lab
from tests.support.lab import lab_of_checkout

ROWS = ("the Pod CIDR", "a pool of 8,190, none allocated", "a pool of 8,190, 5,000 allocated")
RUNS = 10  # the controller releases the filler allocations after a minute
CONFIG = Path(__file__).parents[1] / "docs" / "examples" / "bridging.conf"
POOL = {
    "apiVersion": IP_POOLS.api_version,
    "kind": "IPPool",
    "metadata": {"name": "bench"},
    "spec": {
        "ipRanges": [{"cidr": "172.31.32.0/19"}],
        "subnetInfo": {"gateway": "172.31.0.254", "prefixLength": 16},
    },
}


async def measure(lab: Lab) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = []
    async with lab.client() as client:
        bench = NodeBench(lab, client)

        async def add_row(name: str) -> None:
            await bench.cni(RUNS)
            median = bench.rows[ADD]["p50 ms"]
            rows.append({"address from": name, "p50 ms": median})
            rows[-1]["added ms"] = median - rows[0]["p50 ms"]

        await client.create(NAMESPACES.path(), {"metadata": {"name": SPACE}})
        await add_row(ROWS[0])
        await client.create(IP_POOLS.path(), POOL)
        await client.patch(NAMESPACES.path(SPACE), {"metadata": {"annotations": {POOLS: "bench"}}})
        await add_row(ROWS[1])
        pool = Allocations(await read_pool(client, "bench"))
        for number in pool.find_free(common.size(5000, smoke=5)):
            pool.assign(number, PodOwner("other", f"pod-{number}", f"{number:064x}", "", "other"), None)
        await client.patch(IP_POOLS.path("bench", subresource="status"), {"status": pool.status()})
        await add_row(ROWS[2])
    return rows


def main() -> None:
    arguments = common.parser(__doc__, ROWS).parse_args()
    chosen = common.chosen(ROWS, arguments.only)
    lab = lab_of_checkout("bench-pools")
    try:
        lab.up(1, traffic_mode="noEncap", feature_gates={"AntreaIPAM": True}, agent_config=CONFIG)
        rows = [row for row in asyncio.run(measure(lab)) if row["address from"] in chosen]
    finally:
        if lab.directory.exists:
            lab.down()
    common.finish(f"CNI ADD in bridging mode; {common.conditions()}", list(rows[0]), rows, arguments)


if __name__ == "__main__":
    main()

"""Measure the time from a Pod's multicast join to its first packet. The aim is 50 ms.

    python -m benchmarks.multicast [--only ROW] [--json FILE] [--repeat N]

In a two-node lab, the sender sends a packet every millisecond, to a new group in each round. The time
includes the delay of the Pod's kernel before it reports the join.
"""

from __future__ import annotations

import asyncio
import select
import statistics
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks import common
from lab import apply, pods
from tests.support.lab import running_lab
from tests.support.multicast import PORT, Host, new_group

ROWS = ["same node", "other node", "outside"]
COLUMNS = ["sender", "samples", "p50 ms", "longest ms"]
CONFIG = Path(__file__).parent.parent / "docs/examples/multicast.conf"
TIMEOUT = 30.0


@dataclass
class Bench:
    receiver: Host
    senders: dict[str, Host]

    async def measure(self, row: str, repeat: int) -> dict[str, float]:
        _, *samples = [await asyncio.to_thread(self._join, self.senders[row]) for _ in range(repeat + 1)]
        return {"samples": repeat, "p50 ms": statistics.median(samples), "longest ms": max(samples)}

    def _join(self, host: Host) -> float:
        time.sleep(0.4)  # lets the previous round's leave finish
        group, start = new_group(), time.perf_counter()
        with host.open() as sender, self.receiver.join(group) as receiver:
            while not select.select([receiver], [], [], 0.001)[0]:
                if time.perf_counter() - start > TIMEOUT:
                    raise TimeoutError(f"no packet from {host.ip} arrived within {TIMEOUT} s")
                sender.sendto(b"data", (group, PORT))
            return (time.perf_counter() - start) * 1000


@asynccontextmanager
async def running(progress: common.Progress) -> AsyncIterator[Bench]:
    progress("a lab of 2 nodes")
    with running_lab("mcast", agent_config=CONFIG) as lab:
        async with lab.client() as client:
            nodes = {"default/a": "node-1", "default/b": "node-1", "default/c": "node-2"}
            await apply.apply_all(client, [pods.pod(name, {}, node=node) for name, node in nodes.items()])
            ready = sorted(await lab.wait_pods_ready(client, nodes), key=lambda pod: pod.name)
        receiver, *senders = map(Host.of, ready)
        yield Bench(receiver, dict(zip(ROWS, [*senders, Host.outside(lab)], strict=True)))


def main() -> None:
    parser = common.parser("How soon a multicast join delivers its first packet.", ROWS)
    parser.add_argument("--repeat", type=common.count, default=20, help="joins per row (default 20)")
    arguments = parser.parse_args()
    measured = asyncio.run(common.measure_in_turn(running, ROWS, COLUMNS[0], arguments))
    common.finish(common.conditions(), COLUMNS, measured, arguments)


if __name__ == "__main__":
    main()

"""Measure controller failover time.

    python -m benchmarks.replicas [--only ROW] [--json FILE] [--repeat N]

In a lab with two nodes and three controllers, one controller is killed (SIGKILL), hangs (SIGSTOP) or is
stopped (SIGTERM). It recovers before the next round.

- **agent**: until an agent that was connected to it connects to another replica. No flow changes.
- **leader**: until another replica holds the Lease and takes over the writes.
"""

from __future__ import annotations

import asyncio
import statistics
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Any

from benchmarks import common
from benchmarks.common import Progress
from client.rest import RestClient
from lab.handle import Lab
from tests.support.lab import running_lab
from tests.support.replicas import holder_of_the_lease, leader, listens_to
from tests.support.waiting import eventually

SIGNALS = {"killed": "SIGKILL", "hangs": "SIGSTOP", "stopped": "SIGTERM"}
ROWS = [f"{whose}: {what}" for whose in ("agent", "leader") for what in SIGNALS]
COLUMNS = ["lost", "samples", "p50 ms", "longest ms"]
NODE = "node-1"
PATIENCE = 30.0
SETTLED = 6.0  # seconds for a controller to recover and for connections to stabilize


class Bench:
    def __init__(self, lab: Lab, client: RestClient) -> None:
        self._lab = lab
        self._client = client

    def _connections(self) -> int:
        log = self._lab.directory.node(NODE).log / "antrea-agent.log"
        return log.read_text(errors="replace").count("Connected to the controller")

    async def agent(self, signal: str) -> tuple[str, float]:
        # Restart the agent, because its heartbeat timeout grows after each failover.
        self._lab.kill(f"{NODE}/antrea-agent")
        await asyncio.sleep(SETTLED)
        [heard] = await asyncio.to_thread(listens_to, self._lab, NODE)
        before = self._connections()
        self._lab.kill(heard, signal)
        began = time.monotonic()
        await eventually(
            lambda: self._connections() > before,
            "the agent listens to another one",
            timeout=30,
            interval=0.005,
            in_thread=True,
        )
        return heard, time.monotonic() - began

    async def leader(self, signal: str) -> tuple[str, float]:
        first, lost = await holder_of_the_lease(self._client), await leader(self._client)
        self._lab.kill(lost, signal)
        began = time.monotonic()
        async with asyncio.timeout(PATIENCE):
            while await holder_of_the_lease(self._client) in ("", first):
                await asyncio.sleep(0.005)
        return lost, time.monotonic() - began

    async def measure(self, row: str, rounds: int) -> Mapping[str, Any]:
        whose, _, what = row.partition(": ")
        lose: Callable[[str], Any] = self.agent if whose == "agent" else self.leader
        samples = []
        for _ in range(rounds):
            lost, seconds = await lose(SIGNALS[what])
            samples.append(seconds * 1000)
            if what == "hangs":
                self._lab.kill(lost, "SIGCONT")
            await asyncio.sleep(SETTLED)
        return {"samples": rounds, "p50 ms": statistics.median(samples), "longest ms": max(samples)}


@asynccontextmanager
async def running(progress: Progress) -> AsyncIterator[Bench]:
    progress("a lab of two nodes and three controllers")
    with running_lab("bench-replicas", nodes=2, controllers=3) as lab:
        async with lab.client() as client:
            await asyncio.sleep(SETTLED)
            yield Bench(lab, client)


def main() -> None:
    parser = common.parser("How long it takes until another controller has taken over.", ROWS)
    parser.add_argument("--repeat", type=int, default=5, help="rounds per row (default 5)")
    arguments = parser.parse_args()
    measured = asyncio.run(common.measure_in_turn(running, ROWS, COLUMNS[0], arguments))
    common.finish(common.conditions(), COLUMNS, measured, arguments)


if __name__ == "__main__":
    main()

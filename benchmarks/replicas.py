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
from tests.support.patience import stretched
from tests.support.replicas import holder_of_the_lease, leader, listens_to
from tests.support.waiting import API_ERRORS, eventually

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

    def _only_controller(self) -> str | None:
        controllers = listens_to(self._lab, NODE)
        return controllers.pop() if len(controllers) == 1 else None

    async def agent(self, signal: str) -> tuple[str, float]:
        # Restart the agent, because its heartbeat timeout grows after each failover.
        before = self._connections()
        self._lab.kill(f"{NODE}/antrea-agent")
        await eventually(lambda: self._connections() > before, "the restarted agent connects")
        await common.pause(SETTLED)
        heard = await eventually(self._only_controller, "the agent uses one controller", in_thread=True)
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
        lost = await eventually(lambda: leader(self._client), "a controller leads", ignoring=API_ERRORS)
        first = await holder_of_the_lease(self._client)
        self._lab.kill(lost, signal)
        began = time.monotonic()
        async with common.waiting_for("another controller to take the Lease", stretched(PATIENCE)):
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
            await common.pause(SETTLED)
        return {"samples": rounds, "p50 ms": statistics.median(samples), "longest ms": max(samples)}


@asynccontextmanager
async def running(progress: Progress) -> AsyncIterator[Bench]:
    progress("a lab of two nodes and three controllers")
    nodes, controllers = common.size((2, 3), smoke=(1, 2))
    with running_lab("bench-replicas", nodes=nodes, controllers=controllers, failover=True) as lab:
        async with lab.client() as client:
            await common.pause(SETTLED)
            yield Bench(lab, client)


def main() -> None:
    parser = common.parser("How long it takes until another controller has taken over.", ROWS)
    parser.add_argument("--repeat", type=common.count, default=5, help="rounds per row (default 5)")
    arguments = parser.parse_args()
    measured = asyncio.run(common.measure_in_turn(running, ROWS, COLUMNS[0], arguments))
    common.finish(common.conditions(), COLUMNS, measured, arguments)


if __name__ == "__main__":
    main()

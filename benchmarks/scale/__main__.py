"""Benchmark 1 and 3 controller replicas with up to 5,000 simulated agents.

    python -m benchmarks.scale [--only ROW] [--json FILE] [--nodes N] [--churn N] [--seconds S] [--samples N]
                               [--repeat N]

All rows share one cluster (`benchmarks.scale.dataset`), whose Pods are replaced throughout. Each run of a row
has new replicas and new tokens, so no cache is warm. The phases are:

- **connect**: all agents connect at once and request their full state. *synced s* ends when the last has it,
  and *s* when the last has reported its policies as realized.
- **steady**: only the Pod churn, heartbeats and reports.
- **policy**: the time from the request that creates a policy for all Nodes to the event at the last agent.
- **failover**: in the largest row with three replicas, a standby is killed and its agents move.
- **all**: the health checks and Lease renewals during all of these.

The rows **Pod starts** have an agent for every Node, and other phases: see `benchmarks.scale.starts`.
``--churn 0`` omits them.

*cores* is the processor time of all replicas, divided by the duration. *busy %* is the share of the time in
which the busiest replica ran or waited for a core.

With ``--repeat``, each phase has three lines: the median, the lowest and the highest value of every column.

The exit status is 1 if a health check failed or the Lease was lost, except with ``--smoke``.
"""

from __future__ import annotations

import asyncio
import statistics
import sys
from argparse import Namespace
from collections.abc import Callable, Sequence
from typing import Any

from benchmarks import common
from benchmarks.scale import controller
from benchmarks.scale.dataset import NODES_PER_NAMESPACE

NODES = 5000
STARTS = "Pod starts"
COLUMNS = [
    "row", "phase", "of the runs", "s", "synced s", "p50 ms", "p99 ms", "longest ms", "held %",
    "not started %", "Pods/s", "acks/s", "queries/s", "CPU s", "cores", "added cores", "busy %", "peak MB",
    "KiB/agent", "API CPU s", "API requests", "agents' CPU s", "retries", "failed reports", "slowest probe s",
    "failed probes", "Lease gap s", "Lease lost",
]  # fmt: skip


def rows(nodes: int) -> dict[str, tuple[int, int]]:
    """Return the numbers of agents and replicas, by the name of their row."""
    sizes = {f"{agents} agents": agents for agents in (min(100, nodes), min(1000, nodes), nodes)}
    return {
        f"{label}, {name}": (agents, replicas)
        for replicas, name in ((1, "1 replica"), (3, "3 replicas"))
        for label, agents in (sizes | {STARTS: nodes}).items()
    }


def summarize(runs: Sequence[Sequence[common.Row]]) -> list[common.Row]:
    """Return the phases of a single run, or the median and the extremes of each phase of several."""
    if len(runs) == 1:
        return list(runs[0])
    return [
        {column: _combine([run[column] for run in phase], function) for column in phase[0]}
        | {"of the runs": name}
        for phase in zip(*runs, strict=True)
        for name, function in (("median", statistics.median), ("lowest", min), ("highest", max))
    ]


def _combine(values: Sequence[Any], function: Callable[..., Any]) -> Any:
    if isinstance(values[0], list):  # one value for each replica
        return [round(function(each), 1) for each in zip(*values, strict=True)]
    if None in values:
        return None
    return values[0] if isinstance(values[0], str) else function(values)


async def run(arguments: Namespace) -> tuple[str, list[common.Row]]:
    progress, sizes = common.Progress(), rows(arguments.nodes)
    available = [row for row in sizes if arguments.churn or not row.startswith(STARTS)]
    chosen = common.chosen(available, arguments.only)
    runs: dict[str, list[list[common.Row]]] = {row: [] for row in chosen}
    async with controller.running(arguments.nodes, progress) as bench:
        for row in common.by_turns(chosen, arguments.repeat):
            progress(f"{row}, run {len(runs[row]) + 1} of {arguments.repeat}")
            agents, replicas = sizes[row]
            await bench.start_replicas(replicas)
            if row.startswith(STARTS):
                runs[row].append(await bench.measure_starts(arguments))
            else:
                runs[row].append(await bench.measure(agents, arguments))
        measured = [{"row": row, **phase} for row in chosen for phase in summarize(runs[row])]
        return f"{bench.dataset.summary}; {common.conditions()}", measured


def main() -> None:
    parser = common.parser("antrea-controller with thousands of simulated agents.", list(rows(NODES)))
    parser.add_argument("--nodes", type=int, default=NODES, help="with 30 Pods and 2 policies each")
    parser.add_argument("--churn", type=int, default=100, help="Pods replaced per second (default 100)")
    parser.add_argument(
        "--seconds", type=common.duration, default=10, help="of each steady phase (default 10)"
    )
    parser.add_argument("--samples", type=int, default=10, help="policies that are created (default 10)")
    parser.add_argument("--repeat", type=common.count, default=1, help="runs of each row (default 1)")
    arguments = parser.parse_args()
    if not NODES_PER_NAMESPACE <= arguments.nodes <= 50_000 or arguments.samples < 1:
        parser.error(f"--nodes must be between {NODES_PER_NAMESPACE} and 50000, and --samples at least 1")
    if arguments.churn < 0:
        parser.error("--churn must be 0 or more")
    title, measured = asyncio.run(run(arguments))
    common.finish(title, COLUMNS, measured, arguments)
    too_slow = any(row.get("failed probes") or row.get("Lease lost") for row in measured)
    if too_slow and not common.is_smoke_run():
        sys.exit("A health check failed or the Lease was lost; see the table.")


if __name__ == "__main__":
    main()

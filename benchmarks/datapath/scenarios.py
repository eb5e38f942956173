"""Measure the rows of one datapath in one lab, by turns with the baseline."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from benchmarks import common
from benchmarks.datapath import cluster, traffic
from benchmarks.datapath.baseline import baseline_for
from benchmarks.datapath.counts import Counters
from benchmarks.datapath.network import Network, TrafficPath
from lab.handle import Lab
from tests.support.lab import running_lab

PLAIN, LOADED, CHURN = SCENARIOS = ("plain", "loaded", "churn")  # each adds to the one before it
POLICIES, SERVICES = 1_000, 10_000


def _requests() -> int:
    return common.size(2000, smoke=20)


def _connections() -> int:
    return common.size(500, smoke=5)


RATES: dict[str, Callable[[TrafficPath], float]] = {
    "Mbit/s": traffic.throughput,
    "round trips/s": lambda path: traffic.request_rate(path, _requests(), keep_alive=True),
    "connections/s": lambda path: traffic.request_rate(path, _connections()),
}


def measure(datapath: str, rows: Sequence[str], repeat: int) -> list[common.Row]:
    """Measure rows named "DATAPATH, SCENARIO, PATH", which are in the order of ``SCENARIOS``."""
    with running_lab("datapath", datapath=datapath) as lab:
        return asyncio.run(_measure(lab, rows, repeat))


async def _measure(lab: Lab, rows: Sequence[str], repeat: int) -> list[common.Row]:
    progress, measured, loaded = common.Progress(), [], False
    async with (
        lab.client() as client,
        baseline_for(ours := await cluster.create_paths(lab, client)) as baseline,
    ):
        with traffic.serving(ours), traffic.serving(baseline):
            bench = Bench(lab, ours, baseline, repeat)
            for row in rows:
                _, scenario, path = row.split(", ")
                if scenario != PLAIN and not loaded:
                    progress("creating policies and Services")
                    await cluster.add_load(lab, client, *common.size((POLICIES, SERVICES), smoke=(3, 3)))
                    await common.pause(10)
                    loaded = True
                progress(row)
                stop = asyncio.Event()
                async with asyncio.TaskGroup() as tasks:
                    churn = (
                        tasks.create_task(cluster.replace_pods(lab, client, stop))
                        if scenario == CHURN
                        else None
                    )
                    results = await asyncio.to_thread(bench.measure, scenario, path)
                    stop.set()
                measured.append({"row": row, **results, "Pods started": churn and churn.result()})
    return measured


class Bench:
    def __init__(self, lab: Lab, ours: Network, baseline: Network, repeat: int) -> None:
        self._ours, self._baseline, self._repeat = ours, baseline, repeat
        self._counters, self._baseline_counters = Counters(ours, lab), Counters(baseline)

    def measure(self, scenario: str, name: str) -> common.Row:
        ours, baseline = self._ours.paths[name], self._baseline.paths[name]
        row: common.Row = {}
        if scenario == CHURN:  # flow changes delete megaflows, and their counters with them
            row["upcalls/conn"] = self._counters.per_connection(ours, 10 * _connections())["upcalls/conn"]
        else:
            row |= self._counters.first_connection(ours) | _counts(self._counters, ours)
            reference = _counts(self._baseline_counters, baseline)
            row |= {f"baseline {column}": reference[column] for column in ("lookups/packet", "entries/conn")}
        self._counters.flush_conntrack()
        self._baseline_counters.flush_conntrack()
        for unit in RATES:
            row |= self._compare(unit, ours, baseline)
        return row

    def _compare(self, unit: str, ours: TrafficPath, baseline: TrafficPath) -> common.Row:
        rates: dict[TrafficPath, list[float]] = {ours: [], baseline: []}
        for turn in range(self._repeat):
            for path in (ours, baseline) if turn % 2 else (baseline, ours):
                rates[path].append(RATES[unit](path))
        return traffic.summary(unit, rates[ours], rates[baseline])


def _counts(counters: Counters, path: TrafficPath) -> dict[str, float]:
    return counters.per_connection(path, _connections()) | counters.per_packet(path, _requests())

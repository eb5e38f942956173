"""Measure how long CNI ADD takes: ``python -m benchmarks.pod_start`` (root, Open vSwitch).

The time is the installed plugin's, as a container runtime sees it. For single Pods, the lab has two nodes.
A Pod on the second has a Drop rule, whose peers a label selects. Pods with and without that label take turns
to start on the first. The last row is that of ``benchmarks.flows``, without the other rows of its lab.
"""

from __future__ import annotations

import asyncio
import json
from functools import cache

from benchmarks import common, node
from benchmarks.node import BURST, CNI_RUNS, NodeBench, percentiles, run_plugin
from benchmarks.realization import SPACE
from client.resources import CLUSTER_POLICIES
from lab import apply, pods
from tests.support.lab import lab_of_checkout
from tests.support.patience import stretched
from tests.support.waiting import eventually

PEER, TARGET = {"app": "peer"}, {"app": "target"}
LABELS = {"no rule concerns the Pod": {}, "peer of a rule on another Node": PEER}
ROWS = [*LABELS, BURST]
COLUMNS = ("row", "s", "p50 ms", "p99 ms", "samples")
WARM_UP = 2  # Pods of each row that are not counted
POLICY = {
    "apiVersion": CLUSTER_POLICIES.api_version,
    "kind": "ClusterNetworkPolicy",
    "metadata": {"name": "drop-peers"},
    "spec": {
        "priority": 1,
        "appliedTo": [{"podSelector": {"matchLabels": TARGET}}],
        "ingress": [{"name": "deny", "action": "Drop", "from": [{"podSelector": {"matchLabels": PEER}}]}],
    },
}


class Bench(NodeBench):
    async def prepare(self) -> None:
        target = pods.pod(f"{SPACE}/target", TARGET, node="node-2")
        await apply.apply_all(self.client, [pods.namespace(SPACE), target])
        await self.lab.wait_pods_ready(self.client, timeout=stretched(60))
        await self.client.create(CLUSTER_POLICIES.path(), POLICY)

        async def is_realized() -> bool:
            status = json.loads(await self.client.get(CLUSTER_POLICIES.path("drop-peers"))).get("status", {})
            return bool(status.get("currentNodesRealized"))

        await eventually(is_realized, "the policy is realized")

    async def start_pods(self) -> dict[str, common.Row]:
        spent: dict[str, list[float]] = {row: [] for row in LABELS}
        rounds = WARM_UP + common.size(CNI_RUNS, smoke=1)
        async with self._without_kubelet() as config:
            for number, row in enumerate(common.by_turns(LABELS, rounds)):
                async with self._sandbox(config, number, LABELS[row]) as environment:
                    await common.pause(0.2)  # lets the agents finish with the previous Pod
                    spent[row].append(await asyncio.to_thread(run_plugin, config, "ADD", environment))
                    await asyncio.to_thread(run_plugin, config, "DEL", environment)
        return {row: percentiles(times[WARM_UP:]) for row, times in spent.items()}


@cache
def measured() -> dict[str, common.Row]:
    """Measure both rows of single Pods in one lab."""

    async def measure() -> dict[str, common.Row]:
        async with lab.client() as client:
            bench = Bench(lab, client)
            await bench.prepare()
            return await bench.start_pods()

    lab = lab_of_checkout("bench-start")
    try:
        lab.up(2, "ipv4")
        return asyncio.run(measure())
    finally:
        if lab.directory.exists:
            lab.down()


def measure_row(row: str, _: common.Progress) -> common.Row:
    return (node.measured(NodeBench.run_burst) if row == BURST else measured())[row]


def main() -> None:
    arguments = common.parser("CNI ADD of single Pods and of many at once.", ROWS).parse_args()
    common.run(f"CNI ADD; {common.conditions()}", COLUMNS, ROWS, measure_row, arguments)


if __name__ == "__main__":
    main()

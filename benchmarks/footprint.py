"""Measure an agent's CPU and memory use: ``python -m benchmarks.footprint`` (root, Open vSwitch).

Observes one agent in a two-node lab. CPU time includes its child processes and depends less on the machine's
load than wall time does. Memory is read after each row. For the idle rows, "OVS ms" is the CPU time of
ovs-vswitchd.

The Egress rows add two nodes, because a node holds at most 255 Egress IPs. Each Egress has its own IP and
destination, and selects one of the agent's Pods. They give medians for one change: "mods" counts the
modifications that vswitchd receives, and "ms" lasts from the API request to the first. The CPU time includes
a second of waiting for more.
"""

from __future__ import annotations

import asyncio
import os
import statistics
import time
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager
from ipaddress import IPv4Address
from pathlib import Path

from benchmarks import common
from benchmarks.node import MANY, MODS, NODE, NodeBench, tail
from benchmarks.realization import SPACE, TARGETS, policy
from client.resources import EGRESSES, EXTERNAL_IP_POOLS, PODS
from lab import apply, pods
from tests.support.lab import lab_of_checkout

AGENT, VSWITCHD = f"{NODE}/antrea-agent", f"{NODE}/ovs-vswitchd"
START = "start, until the switch is synchronized"
IDLE = "idle, each second"
LABELS = "a pod's labels change"
POLICIES = "3,000 policies arrive"
RESTART = "restart with their 15,000 flows"
EGRESS_EDITED = "1,000 Egresses: one gets another destination"
EGRESS_ADDED = "1,000 Egresses: one is added"
IDLE_LOADED = "idle with 100,000 flows, each second"
ROWS = (START, IDLE, LABELS, POLICIES, RESTART, IDLE_LOADED, EGRESS_EDITED, EGRESS_ADDED)
COLUMNS = ("row", "CPU ms", "OVS ms", "MB", "ms", "mods", "most mods")
IDLE_SECONDS = 60  # includes each periodic resync
PATIENCE = 600.0


def _egress(number: int) -> apply.Document:
    labels = {"app": f"target-{number % common.size(TARGETS, smoke=1)}"}
    return {
        "apiVersion": EGRESSES.api_version,
        "kind": "Egress",
        "metadata": {"name": f"egress-{number}"},
        "spec": {"appliedTo": {"podSelector": {"matchLabels": labels}}, "externalIPPool": "pool"}
        | _destination(number),
    }


def _destination(number: int) -> apply.Document:
    return {"destinations": [{"cidr": f"198.18.{number // 256}.{number % 256}/32"}]}


class Footprint(NodeBench):
    has_pods = has_policies = has_egresses = False

    def cpu(self, process: str = AGENT) -> float:
        """Return the CPU ms that a process has used since it started."""
        fields = Path(f"/proc/{self.lab.process(process)['pid']}/stat").read_text().rpartition(")")[2].split()
        return 1000 * sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")

    async def measure(self, row: str, repeat: int) -> common.Row:
        async with common.waiting_for(f"the row {row!r}", PATIENCE):
            if row in (EGRESS_EDITED, EGRESS_ADDED):
                return await self.change_egresses(row, repeat) | self.memory(AGENT)
            if row == IDLE:
                return await self.idle_row()
            if row == IDLE_LOADED:
                async with self.many_flows(common.size(100_000, smoke=10)):
                    return await self.idle_row()
            if row == LABELS:
                spent = await self.relabel(repeat)
            elif row == POLICIES:
                spent = await self.add_policies()
            else:
                if row == RESTART and not self.has_policies:
                    await self.add_policies()
                spent = await self.start_again()
        return {"CPU ms": spent, **self.memory(AGENT)}

    async def start_again(self) -> float:
        log = self.node.log / "antrea-agent.log"
        await asyncio.to_thread(self.lab.stop_process, AGENT)
        offset = log.stat().st_size
        await asyncio.to_thread(self.lab.start_process, AGENT)
        while b"has been synchronized" not in tail(log, offset):
            await asyncio.sleep(0.01)
        return self.cpu()

    async def idle_row(self) -> common.Row:
        await common.pause(5)  # let Open vSwitch finish its work
        before, began = self.cpu(VSWITCHD), time.monotonic()
        agent = await self.idle(common.size(IDLE_SECONDS, smoke=0.1))
        switch = (self.cpu(VSWITCHD) - before) / (time.monotonic() - began)
        return {"CPU ms": agent, "OVS ms": switch, **self.memory(AGENT)}

    @asynccontextmanager
    async def many_flows(self, count: int) -> AsyncIterator[None]:
        """Add policies with 1,000 peers each until the Node has ``count`` more flows; then delete them."""
        await self.add_pods()
        before, made = await self.until_quiet(), []
        for first in range(0, count, 1000):
            made.append(wide := policy(f"wide-{first}", 80, {"app": "target-0"}))
            ips = (IPv4Address("10.128.0.0") + 2 * n for n in range(first, min(count, first + 1000)))
            wide["spec"]["ingress"][0]["from"] = [{"ipBlock": {"cidr": f"{ip}/32"}} for ip in ips]
            await self.client.create(self.policies, wide)
        while await self.until_quiet() < before + count:
            pass
        yield
        for wide in made:
            await self.client.delete(f"{self.policies}/{wide['metadata']['name']}")
        while await self.until_quiet() >= before + min(count, 1000):
            pass

    async def idle(self, seconds: float = IDLE_SECONDS) -> float:
        await common.pause(5)  # let startup work finish
        before, began = self.cpu(), time.monotonic()
        await asyncio.sleep(seconds)
        return (self.cpu() - before) / (time.monotonic() - began)

    async def add_pods(self) -> None:
        if not self.has_pods:
            self.has_pods = True
            made = [
                pods.pod(f"{SPACE}/target-{i}", {"app": f"target-{i}"}, node=NODE)
                for i in range(common.size(TARGETS, smoke=1))
            ]
            await apply.apply_all(self.client, [pods.namespace(SPACE), *made])
            await self.lab.wait_pods_ready(self.client, timeout=PATIENCE)

    async def relabel(self, count: int) -> float:
        """Toggle a label that a policy selects; return CPU ms per change, including status reports."""
        await self.add_pods()
        await self.client.create(self.policies, policy("p", None, {"locked": "true"}))
        without, before = await self.until_quiet(), self.cpu()
        for locked in ("true", None) * count:
            await self.client.patch(
                PODS.path("target-0", SPACE), {"metadata": {"labels": {"locked": locked}}}
            )
            while (await self.flows() > without) != bool(locked):
                await asyncio.sleep(0.01)
        return (self.cpu() - before) / (2 * count)

    async def add_policies(self) -> float:
        await self.add_pods()
        self.has_policies, before = True, self.cpu()
        count = common.size(MANY, smoke=1)
        await self.create(range(count))
        while await self.until_quiet() < 5 * count:
            pass
        return self.cpu() - before

    async def add_egresses(self, count: int) -> None:
        self.has_egresses = True
        await self.add_pods()
        for number in range(len(self.lab.directory.nodes()), count // 255 + 1):
            await asyncio.to_thread(self.lab.add_node, f"node-{number + 1}")
        pool = {
            "apiVersion": EXTERNAL_IP_POOLS.api_version,
            "kind": "ExternalIPPool",
            "metadata": {"name": "pool"},
            "spec": {"ipRanges": [{"cidr": "172.31.200.0/22"}], "nodeSelector": {}},
        }
        await apply.apply_all(self.client, [pool, *map(_egress, range(count))])
        while (await self.client.get(EGRESSES.path())).count(b'"egressNode":"node-') < count:
            await asyncio.sleep(1)
        await common.pause(35)  # new IPs are announced for half a minute
        await self.until_quiet()
        await self.log_mods()

    async def change_egresses(self, row: str, repeat: int) -> common.Row:
        count, samples = common.size(1000, smoke=2), []
        if not self.has_egresses:
            await self.add_egresses(count)
        for number in range(count, count + repeat):
            if row == EGRESS_ADDED:
                samples.append(await self._sample(self.client.create(EGRESSES.path(), _egress(number))))
                await self._sample(self.client.delete(EGRESSES.path(f"egress-{number}")))
            else:
                path, spec = EGRESSES.path(f"egress-{number % count}"), _destination(number + repeat)
                samples.append(await self._sample(self.client.patch(path, {"spec": spec})))
        medians = {column: statistics.median_high(each[column] for each in samples) for column in samples[0]}
        return medians | {"most mods": max(each["mods"] for each in samples)}

    async def _sample(self, request: Awaitable[object]) -> common.Row:
        log = self.node.log / "ovs-vswitchd.log"
        offset, before, began = log.stat().st_size, self.cpu(), time.monotonic()

        def mods() -> int:
            return len(MODS.findall(tail(log, offset).decode(errors="replace")))

        await request
        while not mods():
            await asyncio.sleep(0.002)
        elapsed = time.monotonic() - began
        await common.pause(1)
        return {"CPU ms": self.cpu() - before, "ms": 1000 * elapsed, "mods": mods()}


@asynccontextmanager
async def running(progress: common.Progress) -> AsyncIterator[Footprint]:
    lab = await asyncio.to_thread(lab_of_checkout, "bench-cost")
    try:
        await asyncio.to_thread(lab.up, common.size(2, smoke=1), "ipv4", progress)
        async with lab.client() as client:
            yield Footprint(lab, client)
    finally:
        if lab.directory.exists:
            await asyncio.to_thread(lab.down)


def main() -> None:
    parser = common.parser("What an agent costs its node.", ROWS)
    parser.add_argument(
        "--repeat", type=common.count, default=50, help="times that a label or an Egress changes (default 50)"
    )
    arguments = parser.parse_args()
    rows = asyncio.run(common.measure_in_turn(running, ROWS, COLUMNS[0], arguments))
    common.finish(f"An agent's footprint; {common.conditions()}", COLUMNS, rows, arguments)


if __name__ == "__main__":
    main()

"""Measure one change among 1,000 Egresses: ``python -m benchmarks.egress``.

Runs one agent's Egress components in this process, from the decoding of a watch event to the declared flows
and the status. The Kubernetes API, gossip, the host and OVS are replaced by objects that do nothing, so the
figures leave out nftables and netlink; ``benchmarks.footprint`` includes them.

Each Egress has its own IP and destination, and selects one of the agent's Pods. Every Node holds about 200
IPs. "CPU ms" is the mean for one change, including threads. "step ms" is the most processor time that an
iteration of the event loop took.
"""

from __future__ import annotations

import asyncio
import json
import tempfile
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec

from agent import config
from agent.core.interfaces import InterfaceStore
from agent.core.nodes.controller import NodeController
from agent.core.services.watches import ServiceWatches
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.egress.externalips import ExternalIPs
from agent.features.egress.flows import EgressFlows
from agent.features.egress.handover.coordinator import Coordinator
from agent.features.egress.parts import Datapath
from agent.net.model import PodInterface
from benchmarks import common
from client.watch import WatchFrame
from runtime import garbage
from tests.agent.pipeline.nodes import NODE1

EDITED = "one change among 1,000 Egresses: one is edited"
POD = "one change among 1,000 Egresses: a Pod joins"
STATUS = "one change among 1,000 Egresses: another Node updates a status"
ADDED = "one change among 1,000 Egresses: one is added"
FAILURE = "a Node with a fifth of 1,000 Egress IPs fails"
START = "the agent starts with 1,000 Egresses"
ROWS = (EDITED, POD, STATUS, ADDED, FAILURE, START)
COLUMNS = ("row", "CPU ms", "step ms")
PODS = 20
NODE = replace(NODE1, egress=True)


def _ignore(*arguments: object, **keywords: object) -> None:
    pass


async def _nothing(*arguments: object) -> None:
    pass


async def _send(informer: Any, *documents: object) -> None:
    await informer.events(
        [WatchFrame("MODIFIED", msgspec.Raw(json.dumps(each).encode())) for each in documents]
    )


class Host:
    """Has whatever addresses it is given."""

    on_change = silence = insist = _ignore

    def __init__(self) -> None:
        self.local, self.refused = frozenset(NODE.transport_ips), {}

    async def apply(self, wanted: Any, announce: object = (), lent: object = ()) -> frozenset[object]:
        before, self.local = self.local, frozenset((*NODE.transport_ips, *wanted))
        return self.local - before


class Bench:
    def __init__(self, directory: Path, count: int) -> None:
        self.count = count
        self.names = [NODE.name, *(f"other-{number}" for number in range(max(1, count // 200 - 1)))]
        self.documents: dict[int, Any] = {}
        self.listeners: list[Callable[[], None]] = []
        self.gossip = SimpleNamespace(alive=frozenset(self.names), on_change=self.listeners.append)
        vars(self.gossip).update(serve=_ignore, set_peers=_ignore, set_urgent=_ignore)
        vars(self.gossip).update(request=_nothing, responds=_nothing)
        self.groups = SimpleNamespace(egress_groups={}, on_egress_groups=_ignore)
        self.interfaces, self.nodes = InterfaceStore(), NodeController(NODE, None, None, None)
        (file := directory / "agent.conf").write_text(f"nodeName: {NODE.name}\nrunDir: {directory}\n")
        kube, host = SimpleNamespace(patch=_nothing, create=_nothing), Host()
        flows = EgressFlows(FlowProgrammer(directory / "no-switch", NODE, directory), NODE)
        rules, switch = SimpleNamespace(apply=_nothing), SimpleNamespace(commit=_nothing)
        steps = {"build_flows": flows.build} if hasattr(flows, "build") else {}
        no_moves = SimpleNamespace(start=_ignore)
        handover = Coordinator(NODE, self.nodes, self.gossip, host, no_moves, 6081, directory / "copies")
        handover.restore = _nothing  # it would write to the kernel's conntrack table
        self.watches = ServiceWatches(kube, all_endpoints=False)
        datapath = Datapath(host, rules, rules, flows, rules, switch, **steps)
        self.ips = ExternalIPs(
            config.load(str(file)), kube, self.nodes, self.gossip, host, watches=self.watches,
            groups=self.groups, interfaces=self.interfaces, datapath=datapath, handover=handover,
        )  # fmt: skip

    async def fill(self) -> None:
        for informer in (self.nodes, self.ips._pools, self.ips._egresses, self.watches.services):
            await informer.list_started()
            await informer.list_finished()
        for number, name in enumerate(self.names):
            metadata = {"name": name, "labels": {"kubernetes.io/os": "linux"}}
            address = {"type": "InternalIP", "address": str(NODE.transport_ips[0] + number)}
            await _send(self.nodes, {"metadata": metadata, "status": {"addresses": [address]}})
        await _send(
            self.ips._pools, {"metadata": {"name": "pool"}, "spec": {"ipRanges": [], "nodeSelector": {}}}
        )
        for number in range(PODS):
            self.attach(number)
        for number in range(self.count):
            await self.add(number)

    def attach(self, number: int) -> None:
        name, ips = f"pod-{number}", (IPv4Address("10.10.0.2") + number,)
        self.interfaces.add(PodInterface(name, "default", name, name, "", ips, 10 + number))

    async def add(self, number: int) -> None:
        name, ip = f"egress-{number}", str(IPv4Address("172.31.0.1") + number)
        metadata = {"name": name, "uid": name, "creationTimestamp": "2026-01-01T00:00:00Z"}
        self.documents[number] = {"metadata": metadata, "spec": {"egressIP": ip, "externalIPPool": "pool"}}
        self.groups.egress_groups[name] = frozenset({("default", f"pod-{number % PODS}")})
        await self.edit(number, number)

    async def edit(self, number: int, destination: int) -> None:
        cidr = f"{IPv4Address('198.18.0.0') + destination}/32"
        self.documents[number]["spec"]["destinations"] = [{"cidr": cidr}]
        await _send(self.ips._egresses, self.documents[number])

    async def set_status(self, number: int, node: str) -> None:
        document = self.documents[number]
        message = "EgressIP is successfully assigned to EgressNode"
        condition = {"type": "IPAssigned", "status": "True", "reason": "Assigned", "message": message}
        document["status"] = {"egressIP": document["spec"]["egressIP"], "egressNode": node}
        document["status"]["conditions"] = [condition]
        await _send(self.ips._egresses, document)

    async def reconcile(self) -> None:
        await self.ips.egress.reconcile()
        await self.ips._reporter._write_all()

    async def record_owners(self) -> list[int]:
        """Write the statuses that the agents would write. Return the Egresses of other Nodes."""
        owners = {
            number: self.ips.egress.used_by(*self._connection(number)).node for number in range(self.count)
        }
        for number, node in owners.items():
            await self.set_status(number, node)
        await self.reconcile()
        return [number for number, node in owners.items() if node != NODE.name]

    def _connection(self, number: int) -> tuple[IPv4Address, int, IPv4Address]:
        return IPv4Address("10.10.0.2") + number % PODS, 0, IPv4Address("198.18.0.0") + number

    async def change(self, row: str, turn: int, remote: list[int]) -> None:
        if row == EDITED:
            await self.edit(turn % self.count, self.count + turn)
        elif row == POD:
            self.attach(PODS + turn)
            self.groups.egress_groups[f"egress-{turn % self.count}"] |= {("default", f"pod-{PODS + turn}")}
        elif row == STATUS:
            await self.set_status(remote[turn % len(remote)], f"next-owner-{turn}")
        elif row == ADDED:
            await self.add(self.count + turn)
        else:
            self.gossip.alive = frozenset(self.names[:-1])
            for listener in self.listeners:
                listener()
        await self.reconcile()


async def _timed(work: Awaitable[None]) -> tuple[float, float]:
    """Return the processor ms of the work, and those of its longest step in the event loop."""
    steps, longest, began = work.__await__(), 0.0, time.process_time()

    class Watched:
        def __await__(self) -> Any:
            nonlocal longest
            while True:
                before = time.thread_time()
                waiting = next(steps, steps)
                longest = max(longest, time.thread_time() - before)
                if waiting is steps:
                    return
                yield waiting

    with garbage.paused():  # a collection would be counted for whichever change meets it
        await Watched()
    return 1000 * (time.process_time() - began), 1000 * longest


async def measure(row: str, count: int, repeat: int) -> common.Row:
    with tempfile.TemporaryDirectory() as directory:
        bench = Bench(Path(directory), count)
        await bench.fill()
        samples = [await _timed(bench.reconcile())]
        if row != START:
            remote, turns = await bench.record_owners(), range(1 if row == FAILURE else repeat)
            samples = [await _timed(bench.change(row, turn, remote)) for turn in turns]
    return {
        "CPU ms": sum(each[0] for each in samples) / len(samples),
        "step ms": max(each[1] for each in samples),
    }


def main() -> None:
    parser = common.parser("What a change of the Egresses costs an agent.", ROWS)
    parser.add_argument("--repeat", type=common.count, default=20, help="changes of each kind (default 20)")
    parser.add_argument("--egresses", type=common.count, default=1000, help="their number (default 1,000)")
    arguments = parser.parse_args()
    count, repeat = common.size(arguments.egresses, smoke=20), common.size(arguments.repeat, smoke=2)
    title = f"{count:,} Egresses, {common.conditions()}"
    common.run(title, COLUMNS, ROWS, lambda row, _: asyncio.run(measure(row, count, repeat)), arguments)


if __name__ == "__main__":
    main()

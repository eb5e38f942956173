"""A controller replica inside the test's process. The test plays the Kubernetes API and the agents."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

import msgspec

from apis.addresses import from_bytes
from apis.announcements import Announcement
from apis.antrea import codec
from apis.controlplane.holds import Acknowledgement, Claim
from apis.envelope import WatchFrame
from apiserver.stores import Stores
from client.endpoint import Endpoint
from client.reflector import Advance
from client.resources import CLUSTER_POLICIES
from client.rest import RestClient
from computation.graph import Graph
from computation.peers import addresses_in
from controller.core.informers import sources
from controller.core.informers.batch_processor import BatchProcessor
from controller.core.informers.markers import Markers
from controller.core.informers.watches import Watches, name_of
from controller.core.pods.checkpoints import Checkpoints
from controller.core.pods.claims import Claims
from controller.core.pods.holds import HoldPlanner
from controller.core.pods.progress import Progress
from controller.core.replicas.replication import ReportReplicator


def selects(run):
    return [{"podSelector": {"matchLabels": {"run": run}}}]


class Replica:
    def __init__(self, enabled):
        self.graph, self.stores, self.watches = Graph(), Stores(), Watches()
        sources.follow(self.watches, self.graph)
        self.watches.compute(
            CLUSTER_POLICIES, codec.CLUSTER_POLICIES, lambda _, each: self.graph.upsert_antrea_policy(each)
        )
        self.marked = []
        markers = Markers(lambda *marker: self.marked.append(marker), self.watches.inputs["pods"].knows)
        self.exchange = ReportReplicator()
        self.progress = Progress(self.exchange)
        self.checkpoints = Checkpoints(self.graph, self.stores, self.watches, markers, self.progress)
        self.planner = HoldPlanner(self.graph, self.stores, self.checkpoints)
        self.pump = BatchProcessor(
            self.graph,
            self.watches.queue,
            self.watches.inputs,
            self.watches.applications,
            lambda changes: (self.stores.publish(changes), self.planner.published(changes)),
            markers.settled,
            self.stores.batch,
            self.checkpoints.finish,
        )
        self.claims = Claims(self.checkpoints, self.planner, self.pump.ask_together, enabled)
        self._advance = self.watches.reflectors(RestClient(Endpoint("http://unused")))["pods"].on_advance
        self.version = 100
        self.settles = True  # whether each event gets its own batch

    async def settle(self):
        """Run until the batches and claims are idle. None of them waits for I/O."""
        for _ in range(20):
            await asyncio.sleep(0)
            await self.pump.ask(step for step in ())

    async def tidy(self):
        """Run the periodic clean-up once."""
        self.checkpoints.tidy.trigger_now()
        task = asyncio.create_task(self.checkpoints.tidy.run())
        await self.settle()
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    async def event(self, kind, name, event="MODIFIED", metadata=(), **body):
        self.version += 1
        metadata = {
            "name": name,
            "uid": f"uid-{name}",
            "resourceVersion": str(self.version),
            **dict(metadata),
        }
        frame = WatchFrame(event, msgspec.json.encode({"metadata": metadata, **body}))
        await self.watches.inputs[kind].events([frame])
        if kind == "pods":
            self._advance(Advance(str(self.version), listed=False))
        if self.settles:
            await self.settle()

    async def relist(self):
        self.version += 1
        self._advance(Advance(str(self.version), listed=True))
        await self.settle()

    async def add_node(self, number):
        status = {"addresses": [{"type": "InternalIP", "address": f"192.0.2.{number}"}]}
        await self.event("nodes", f"n{number}", spec={"podCIDR": f"10.0.{number}.0/24"}, status=status)

    async def put(
        self, name, node, announced=None, *, reported="", replaces="", run="", phase="", home="default"
    ):
        """Update a Pod, whose label ``run`` defaults to its name. Return the claim for its announcement."""
        status = {"phase": phase, "podIPs": [{"ip": ip} for ip in reported.split()]}
        ips = tuple((announced or "").split())
        if announced is not None:
            status["conditions"] = [Announcement(ips, tuple(replaces.split())).condition()]
        metadata = {"namespace": home, "labels": {"run": run or name}}
        await self.event("pods", name, metadata=metadata, spec={"nodeName": node}, status=status)
        return Claim(name, home, name, ips, self.version)

    async def delete(self, name):
        await self.event("pods", name, "DELETED", {"namespace": "default"})

    async def rule(self, target, action, peer, direction="ingress", **fields):
        """Add a policy. ``target`` and ``peer`` are values of the label ``run``, or lists of selectors."""
        target, peer = (selects(each) if isinstance(each, str) else each for each in (target, peer))
        rule = {"action": action, "from" if direction == "ingress" else "to": peer, **fields}
        spec = {"priority": 1, "appliedTo": target, direction: [rule]}
        await self.event(name_of(CLUSTER_POLICIES), f"policy-{self.version}", spec=spec)

    async def acknowledge(self, *nodes, running=()):
        for node in nodes:
            self.progress.acknowledged.put(node, Acknowledgement(self.checkpoints.current.position, running))
        await self.settle()

    async def holds(self, claim, node="n1"):
        return await self.pump.ask(self.planner.holds(node, claim))

    async def decisions(self, claim):
        """Open a claim of n1, and return the list to which its decisions are added."""
        found = []
        self.claims.open("n1", claim, found.append)
        await self.settle()
        return found

    def peers(self):
        """Return the addresses in all address groups."""
        members = [each for _, group in self.stores.items("addressgroups") for each in group.record.members()]
        return sorted(str(from_bytes(ip)) for member in members for ip in addresses_in(member))


@asynccontextmanager
async def running(enabled=True):
    replica = Replica(enabled)
    loops = replica.pump, replica.claims.starting, replica.claims.held
    tasks = [asyncio.create_task(each.run()) for each in loops]
    try:
        for source in replica.watches.inputs.values():
            await source.list_finished()
        await replica.pump.synced.wait()
        await replica.event("namespaces", "default", metadata={"labels": {"team": "a"}})
        for number in (1, 2, 3):
            await replica.add_node(number)
        yield replica
        assert not any(task.done() for task in tasks)
        assert not any(source.malformed for source in replica.watches.inputs.values())
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

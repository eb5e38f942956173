"""Watch running Traceflows, and dispatch each packet-in to the trace with its tag."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress

import msgspec

from agent.core.interfaces import InterfaceStore
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.pipeline.client import FlowProgrammer, ProgrammerError
from agent.features.traceflow.flows import TraceflowFlows
from agent.features.traceflow.frames import tag_of
from agent.features.traceflow.observations import Observer
from agent.features.traceflow.running import RunningTrace, TraceDependencies
from agent.net.model import IPAddress, IPNetwork, NodeConfig
from agent.net.packet import Packet
from apis.antrea.codec import TRACEFLOWS
from apis.antrea.traceflows import TAGS, Phase, Traceflow
from client.informer import Informer
from client.reflector import Reflector
from client.resources import TRACEFLOWS as RESOURCE
from client.rest import RestClient
from runtime.workqueue import ReconcileLoop

# UID, tag, and whether the traced Pod has a local port. A changed key restarts the trace.
Key = tuple[str, int, bool]


class Traceflows:
    """The Traceflow controller. Run it and its ``reflector``, and pass Traceflow packet-ins to ``handle``."""

    def __init__(
        self,
        kube: RestClient,
        node: NodeConfig,
        programmer: FlowProgrammer,
        flows: TraceflowFlows,
        interfaces: InterfaceStore,
        observer: Observer,
        service_cidrs: Callable[[], Collection[IPNetwork]],
        egress_ready: Callable[[float], Awaitable[object]] | None = None,
    ) -> None:
        """Create the controller. ``service_cidrs`` returns the known ClusterIP ranges."""
        self._table: Informer[Traceflow] = Informer("Traceflow", _running)
        self._loop = ReconcileLoop("traceflows", self._reconcile)
        self._table.on_change(self._loop.trigger)
        self.reflector = Reflector(kube, RESOURCE.path(), self._table, optional=True)
        self._reserved: set[int] = set()  # tags
        self._interfaces = interfaces
        self._traces: dict[int, RunningTrace] = {}  # by tag

        def for_service(ips: Collection[IPAddress]) -> bool:
            return any(ip.version == net.version and ip in net for ip in ips for net in service_cidrs())

        self._around = TraceDependencies(
            kube,
            node,
            programmer,
            flows,
            interfaces,
            observer,
            self._table.objects.get,
            for_service,
            egress_ready,
        )

    def handle(self, event: PacketIn) -> None:
        """Pass a packet-in to its trace. Raises ValueError if the packet cannot be parsed."""
        packet = Packet(event.packet)
        trace = self._traces.get(tag_of(packet))
        if trace is not None:  # else it is over, and the packet late
            trace.see(event, packet)

    async def run(self) -> None:
        """Start and stop traces as Traceflows and local Pods change, until cancelled."""
        unsubscribe = self._interfaces.subscribe(lambda *_: self._loop.trigger())
        try:
            async with asyncio.TaskGroup() as group:
                await self._loop.run(group, {})
        finally:
            unsubscribe()

    async def _reconcile(self, group: asyncio.TaskGroup, tasks: dict[Key, asyncio.Task[None]]) -> None:
        wanted = {self._key(one): one for one in self._table.objects.values()}
        if self._reserved != (tags := {key[1] for key in wanted}):
            self._reserved = tags  # on every node, because any Pod can send to the nodes of a trace
            self._around.flows.reserve(tags)
            group.create_task(self._commit(), name="traceflow-tags")
        for key in tasks.keys() - wanted.keys():
            tasks.pop(key).cancel()
            self._traces.pop(key[1], None)
        for key in wanted.keys() - tasks.keys():
            trace = RunningTrace(wanted[key], self._around)
            if trace.concerns_this_node:  # else it may, once another pod is attached
                self._traces[key[1]] = trace
                tasks[key] = group.create_task(trace.run(), name=f"traceflow-{trace.name}")

    async def _commit(self) -> None:
        with suppress(ProgrammerError):  # the flows are installed when the switch is back
            await self._around.programmer.commit()

    def _key(self, trace: Traceflow) -> Key:
        end = trace.spec.traced_pod
        pod = self._interfaces.by_pod(end.namespace, end.pod)
        return trace.metadata.uid, trace.status.dataplane_tag, pod is not None and pod.ofport > 0


def _running(raw: bytes | msgspec.Raw) -> Traceflow | None:
    """Decode a Traceflow; return None unless it is running with a valid tag."""
    trace = TRACEFLOWS.object(raw)
    return trace if trace.phase == Phase.RUNNING and trace.status.dataplane_tag in TAGS else None

"""Run one Traceflow on this Node: install its flows, inject its packet and write the results."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import replace
from itertools import chain, repeat
from typing import Any, Final

import msgspec

from agent.core.interfaces import InterfaceStore
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec import messages
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.client import FlowProgrammer, ProgrammerError
from agent.features.traceflow import frames, request
from agent.features.traceflow.flows import TraceflowFlows
from agent.features.traceflow.model import LiveTrafficFilter, Trace
from agent.features.traceflow.near_matches import Refused
from agent.features.traceflow.observations import SENDER, Observer
from agent.features.traceflow.request import ResolvedPeer, Untraceable
from agent.net.model import IPAddress, NodeConfig
from agent.net.packet import Packet, address
from apis.antrea.traceflows import PORT_FAULTS, CapturedPacket, NodeResult, Phase, Traceflow
from client.errors import ApiError, ConnectionFailed
from client.resources import TRACEFLOWS
from client.rest import RestClient
from runtime import log
from runtime.backoff import Backoff

logger = log.get(__name__)

OTHERS: Final = 0.3  # seconds for other Nodes to install their flows before the packet is injected
EGRESS_TIMEOUT: Final = 2.0  # seconds to wait for an Egress that was created just before the trace
LATE: Final = 5.0  # seconds past its timeout after which a trace ends without the controller
AGAIN: Final = (1.0, 2.0)  # seconds between reinjections, in case a Node was not ready


class TraceDependencies(msgspec.Struct, frozen=True):
    """A trace's dependencies. ``newest`` returns a running Traceflow by name. ``for_service`` tests for
    ClusterIPs, which kube-proxy may handle if AntreaProxy does not. ``egress_ready`` waits, with a timeout,
    until all known Egresses are realized.
    """

    kube: RestClient
    node: NodeConfig
    programmer: FlowProgrammer
    flows: TraceflowFlows
    interfaces: InterfaceStore
    observer: Observer
    newest: Callable[[str], Traceflow | None]
    for_service: Callable[[Collection[IPAddress]], bool]
    egress_ready: Callable[[float], Awaitable[object]] | None = None


class RunningTrace:
    """The state of one Traceflow on this Node. Start it with ``run``."""

    def __init__(self, trace: Traceflow, around: TraceDependencies) -> None:
        self.name, self.tag = trace.metadata.name, trace.status.dataplane_tag
        self._uid = trace.metadata.uid
        self._spec = trace.spec
        self._around = around
        self._received = not trace.spec.source.pod  # live traffic to a pod, wherever it comes from
        end = trace.spec.destination if self._received else trace.spec.source
        self._pod = around.interfaces.by_pod(end.namespace, end.pod)
        self._trace = Trace(self.tag, trace.spec.live_traffic, trace.spec.dropped_only)
        self._results: dict[str, NodeResult] = {}  # by role
        self._unsaid: list[NodeResult] = []
        self._captured: CapturedPacket | None = None
        self._refused: Refused | None = None
        self._hint = ""
        self._endpoint: tuple[IPAddress, int] | None = None  # and its port: a Service's choice for the packet
        self._news = asyncio.Event()

    @property
    def concerns_this_node(self) -> bool:
        """Whether the packet can pass through this Node, given the Pods that are attached now."""
        if self._pod is not None or self._received:
            return self._pod is not None and self._pod.ofport > 0
        end = self._spec.destination
        return not end.pod or self._around.interfaces.by_pod(end.namespace, end.pod) is not None

    async def run(self) -> None:
        """Run the trace until it fails or times out. The caller cancels it when the Traceflow completes."""
        around = self._around
        try:
            far = await self._prepare()
            around.flows.install(self, self._trace)
            await around.programmer.wait_enforced()  # a cached flow would forward the packet unobserved
            with suppress(TimeoutError):
                async with asyncio.timeout(self._spec.seconds + LATE):
                    await self._observe(far)
        except (Untraceable, ProgrammerError) as error:
            await self._fail(str(error))
        except Exception:
            logger.exception("Failed to run Traceflow %s", self.name)
            await self._fail("a fault of antrea-agent, whose log says more")
        finally:
            around.flows.uninstall(self, self.tag)
            with suppress(ProgrammerError):  # the flows go as soon as the switch is back
                await around.programmer.commit()

    async def _prepare(self) -> ResolvedPeer | None:
        """Resolve the spec. Return the destination if this Node injects the packet. Raises Untraceable."""
        around, spec, pod = self._around, self._spec, self._pod
        if pod is None:
            return None
        if self._received:
            far = request.resolve_source(spec)
        else:
            far = await request.resolve_destination(spec, around.interfaces, around.kube)
        by_host = far is not None and around.for_service(far.ips)
        catch = None
        if spec.live_traffic:
            packets = request.live_filters(spec, pod, far, received=self._received)
            catch = LiveTrafficFilter(pod, packets, self._received)
        self._trace = replace(self._trace, catch=catch, by_host=by_host)
        if spec.live_traffic or far is None:
            return None
        request.injected_packet(spec, pod, far)  # validate early
        if fault := around.observer.port_fault(pod.ofport):
            raise Untraceable(f"the Pod cannot send because its port is {PORT_FAULTS[fault.component_info]}")
        return far

    async def _observe(self, far: ResolvedPeer | None) -> None:
        """Periodically inject the packet, if this is the source Node, and report results as they arrive."""
        loop, due = asyncio.get_running_loop(), None
        pauses = chain(AGAIN, repeat(AGAIN[-1]))
        if far is not None:
            local = any(self._around.interfaces.by_ip(ip) for ip in far.ips)
            due = loop.time() + (0.0 if local else OTHERS)
        while True:
            try:
                async with asyncio.timeout_at(due):
                    await self._news.wait()
            except TimeoutError:
                assert far is not None
                if self._around.egress_ready is not None and self._spec.destination.ip:
                    await self._around.egress_ready(EGRESS_TIMEOUT)
                self._send(far)
                due = loop.time() + next(pauses)
                continue
            self._news.clear()
            await self._commit_and_report()

    def _send(self, far: ResolvedPeer) -> None:
        """Inject the packet into the first table as if the Pod had sent it, without waiting for OVS."""
        pod = self._pod
        assert pod is not None
        packet = request.injected_packet(self._spec, pod, far)  # rebuilt each time, to be a new connection
        if self._endpoint is not None:  # stay with the endpoint already reported
            destination, port = self._endpoint
            packet = replace(packet, destination=destination, destination_port=port)
        assert packet.destination is not None
        target = self._around.interfaces.by_ip(packet.destination)
        to_mac = target.mac if target is not None and not pod.subnet else self._around.node.gateway_mac
        frame = frames.made(packet, _mac(to_mac), _mac(pod.mac))
        inspected = r.L7_BEHIND.load(1)  # it carries nothing for Suricata to decide on
        actions = a.set_field(f.IP_DSCP, self.tag) + inspected + a.output(a.TABLE)
        in_port = m.in_port(pod.ofport)
        self._around.programmer.send(lambda xid: messages.packet_out(xid, frame, actions, in_port))

    # --- packet-ins ---

    def see(self, event: PacketIn, packet: Packet) -> None:
        """Record the observations from a packet-in. Raises ValueError if it is malformed."""
        sender = self._pod.ofport if self._pod is not None and not self._received else 0
        found = self._around.observer.result(event, packet, sender, by_host=self._trace.by_host)
        if found is None or found.role in self._results:
            return
        self._results[found.role] = found
        self._unsaid.append(found)
        if found.role == SENDER and any(step.translated_dst_ip for step in found.steps):
            self._endpoint = address(packet.destination)[0], packet.destination_port
        self._refused = self._refused or self._around.observer.refused(event, packet)
        if self._trace.live and (found.role == SENDER or self._received or self._trace.dropped_only):
            self._captured = frames.captured(packet)
        if self._trace.catch is not None:  # stop tagging, but keep observing tagged packets
            self._trace = replace(self._trace, catch=None)
            self._around.flows.install(self, self._trace)
        self._news.set()

    # --- status updates ---

    async def _commit_and_report(self) -> None:
        await self._around.programmer.commit()
        refused, self._refused = self._refused, None
        if refused is not None:
            self._hint = await self._around.observer.hint(refused)
        while self._unsaid:
            count = len(self._unsaid)
            if not await self._write(self._added):
                return
            del self._unsaid[:count]

    def _added(self, trace: Traceflow) -> dict[str, Any]:
        """Return a status that merges this Node's results with the others, in path order, deduplicated."""
        said = {(result.node, result.role) for result in trace.results}
        new = [result for result in self._unsaid if (result.node, result.role) not in said]
        results = sorted([*trace.results, *new], key=lambda result: (not result.sent_here, result.ends_here))
        status: dict[str, Any] = {"results": results}
        if self._captured is not None:
            status["capturedPacket"] = self._captured
        if self._hint:  # the controller builds its message from this
            status["reason"] = self._hint
        return status

    async def _fail(self, reason: str) -> None:
        text = f"Node: {self._around.node.name}, error: {reason}"
        await self._write(lambda trace: {"phase": Phase.FAILED, "reason": text, "dataplaneTag": None})

    async def _write(self, status: Callable[[Traceflow], dict[str, Any]]) -> bool:
        """Patch the status, retrying on errors and conflicts. Return False if the Traceflow has ended."""
        backoff = Backoff(initial=0.05, maximum=2.0)
        while (trace := self._around.newest(self.name)) is not None and trace.metadata.uid == self._uid:
            version = {"resourceVersion": trace.metadata.resource_version}
            path = TRACEFLOWS.path(self.name, subresource="status")
            try:
                await self._around.kube.patch(path, {"metadata": version, "status": status(trace)})
                return True
            except (ApiError, ConnectionFailed) as error:
                if not isinstance(error, ApiError) or error.status not in (404, 409):
                    logger.warning("The status of Traceflow %s cannot be written: %s", self.name, error)
            await backoff.wait()
        return False


def _mac(text: str) -> bytes:
    return bytes.fromhex(text.replace(":", ""))

"""Copy the DNS responses to local Pods to the agent, and learn domain names from the copies.

The response itself never waits. FQDN policies have their own interception, and the copies use neither its
meters, nor its OpenFlow connection, nor its queue.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.core.interfaces import InterfaceChange, InterfaceStore
from agent.core.packets.dns_reassembly import DNSReassembler
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.connection import Connection
from agent.datapath.openflow.packetins import BACKGROUND_CONTROLLER_ID, Category, PacketIns
from agent.datapath.openflow.reconnect import keep_connected
from agent.datapath.pipeline import cookies
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.client import FlowProgrammer
from agent.datapath.pipeline.namespace_meters import NamespaceMeters
from agent.features.flowexport.domain_names import DomainNames
from agent.features.flowexport.flows import detour
from agent.net.model import PodInterface
from agent.net.packet import Packet

MAX_RECORDS = 128  # that are read from one response, which bounds the time for it


class DNSCopies:
    """Declares each Pod's flows, which are committed with its other flows. Start ``run`` in a supervisor."""

    def __init__(
        self,
        names: DomainNames,
        programmer: FlowProgrammer,
        meters: NamespaceMeters,
        packet_ins: PacketIns,
        interfaces: InterfaceStore,
    ) -> None:
        self._names = names
        self._programmer = programmer
        self._meters = meters
        self._packet_ins = packet_ins
        self._interfaces = interfaces
        self._reassembler = DNSReassembler(MAX_RECORDS)
        packet_ins.on(Category.DNS_COPY, self._handle)
        interfaces.subscribe(self._follow)
        for interface in interfaces:
            self._follow(InterfaceChange(None, interface))

    async def run(self) -> None:
        """Keep the OpenFlow connection for the copies open."""

        async def attach(connection: Connection) -> None:
            self._packet_ins.attach(connection)

        await keep_connected(self._programmer.socket, attach, controller_id=BACKGROUND_CONTROLLER_ID)

    def _follow(self, change: InterfaceChange) -> None:
        old, new, owner = change.old, change.new, f"dns-copies/{change.interface.name}"
        if new is not None and new.ofport > 0:
            send = self._meters.hold_dns_copies(owner, new.namespace, new.ofport)
            self._programmer.set_flows(owner, list(self._flows(new, send)))
        else:
            self._programmer.remove_owner(owner)
            self._meters.release(owner)
        if old and all(each.pod_uid != old.pod_uid for each in self._interfaces.for_pod(*old.key)):
            self._names.retire((*old.key, old.pod_uid))

    def _flows(self, pod: PodInterface, send: tuple[bytes, ...]) -> Iterator[Flow]:
        """Match only replies, so that nobody but a server that the Pod has asked can give it a name."""
        build = self._programmer.builder(cookies.Category.FLOW_EXPORT)
        to_pod = r.OUTPUT.match(r.TO_PORT), r.TARGET_PORT.match(pod.ofport), r.DNS_COPIED.match(0)
        copy = a.clone(b"".join(send)), r.DNS_COPIED.load(1)  # a meter drops only the clone
        for version in {ip.version for ip in pod.ips}:
            for protocol in (f.PROTO_TCP, f.PROTO_UDP):
                response = m.ct_state("+rpl+trk"), m.tp_src(protocol, 53, version=version)
                yield detour(build, t.OUTPUT, *to_pod, *response, do=copy, above=1)

    def _handle(self, event: PacketIn) -> None:
        packet = Packet(event.packet)
        pod = self._interfaces.by_ofport(r.TARGET_PORT.read(event.registers()[1]))
        if pod is None or all(ip.packed != packet.destination for ip in pod.ips):
            return  # the Pod was deleted while the packet was queued
        try:
            answers = self._reassembler.feed(packet)
        except IndexError:
            raise ValueError("the TCP header is truncated") from None
        for answer in answers or ():
            self._names.learn((*pod.key, pod.pod_uid), answer)

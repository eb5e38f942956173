"""Drop the packets of ended connections, and reset their TCP peers.

A peer accepts only a reset with the exact sequence number, which conntrack does not reveal. So each packet of
an ended connection is answered with a reset. An idle peer is first sent a SYN, to which it must respond with
an acknowledgement (RFC 5961). Other conntrack tables on the way pass that SYN without a window check.

That acknowledgement also has the number that the other peer expects, so it continues as a reset. Only the
response to a SYN may do that, or a Pod could send data in the sequence numbers of resets.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.core.conntrack.entries import Entry
from agent.core.interfaces import InterfaceStore
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec import messages
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.packetins import CONTROLLER_ID, Category, PacketIns
from agent.datapath.pipeline import cookies
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, Builder
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.packet_in_flows import RESET_METER, meter
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.net.frame import frame, tcp_header
from agent.net.packet import Packet, address
from agent.net.protocols import TCP_ACK, TCP_RST, TCP_SYN
from agent.net.reject_packets import TTL, refusal
from apis.antrea.drops import DropReason

_OWNER = "ended-connections"
_PRIORITY = HIGH + 50  # before all flows that forward a known connection
_MAX_AWAITED = 4096
_TAGGED = 0x1000


class Resets:
    def __init__(self, programmer: FlowProgrammer, packet_ins: PacketIns, interfaces: InterfaceStore) -> None:
        self.rate = packet_ins.rate  # resets per second
        self._programmer = programmer
        self._node = node = programmer.node
        self._interfaces = interfaces
        self._awaited: dict[tuple[bytes, int, bytes, int], None] = {}  # responses, after NAT; oldest first
        programmer.set_flows(_OWNER, list(_flows(programmer.builder(cookies.Category.DEFAULT), node.meters)))
        if node.meters:
            programmer.want_meter(_OWNER, meter(RESET_METER, packet_ins.rate))
        packet_ins.on(
            Category.RESET, self._answer, lambda event: interfaces.namespace_at(event.registers()[0])
        )

    def wake(self, entry: Entry) -> int:
        """Make the client of an open TCP connection send a packet, and its server too if that is a local Pod.

        Return the number of packets sent.
        """
        if not entry.is_open_tcp:
            return 0
        sent = 0
        if way := self._way_to_client(entry):
            header = tcp_header(
                entry.port, entry.source_port, sequence=0, acknowledged=0, flags=TCP_SYN | TCP_ACK
            )
            self._awaited[entry.source, entry.source_port, entry.responder, entry.responder_port] = None
            sent += self._probe(entry.destination, entry.source, header, *way)
        if server := self._interfaces.by_ip(address(entry.responder)[0]):
            header = tcp_header(
                entry.source_port, entry.responder_port, sequence=0, acknowledged=0, flags=TCP_SYN
            )
            actions = _source_nat(entry.mark, entry.version) + a.output(server.ofport)
            self._awaited[entry.destination, entry.port, entry.source, entry.source_port] = None
            sent += self._probe(entry.source, entry.responder, header, server.mac, actions)
        while len(self._awaited) > _MAX_AWAITED:
            del self._awaited[next(iter(self._awaited))]
        return sent

    def _way_to_client(self, entry: Entry) -> tuple[str, bytes] | None:
        """Return the destination MAC address and the actions."""
        node = self._node
        if client := self._interfaces.by_ip(address(entry.source)[0]):
            return client.mac, a.output(client.ofport)
        if entry.origin == r.FROM_TUNNEL:
            return node.gateway_mac, a.resubmit(self._programmer.layout.number(t.L3_FORWARDING))
        if entry.origin in (r.FROM_GATEWAY, r.FROM_UPLINK):
            return node.gateway_mac, a.output(node.gateway_ofport)
        return None

    def _probe(self, source: bytes, destination: bytes, header: bytes, mac: str, way: bytes) -> bool:
        to_mac, from_mac = (bytes.fromhex(each.replace(":", "")) for each in (mac, r.VIRTUAL_MAC))
        return self._send(frame(to_mac, from_mac, source, destination, f.PROTO_TCP, header, TTL), way)

    def _answer(self, event: PacketIn) -> None:
        """Send a reset out of the packet's input port. Raises ValueError for a malformed packet."""
        packet = Packet(event.packet)
        if (reset := refusal(packet, packet.frame[6:12], packet.frame[:6])) is None:
            return
        ends = packet.source, packet.source_port, packet.destination, packet.destination_port
        if ends in self._awaited:
            del self._awaited[ends]
            self._programmer.send(lambda xid: messages.resume(xid, event.properties_with(_as_reset(packet))))
        port, registers = event.registers()
        way = a.ct(r.ZONE[packet.version], nat=a.nat())  # the packet has been translated, so this reverses it
        if int.from_bytes(event.value(f.CT_STATE) or b"") & f.CT_RPL:
            way += _source_nat(int.from_bytes(event.value(f.CT_MARK) or b""), packet.version)
        for source, target in ((f.TUN_SRC, f.TUN_DST), (f.TUN_IPV6_SRC, f.TUN_IPV6_DST)):
            if node := int.from_bytes(event.value(source) or b""):
                way += a.set_field(target, node)
        if r.PKT_SOURCE.read(registers) == r.FROM_UPLINK and (vlan := r.VLAN_ID.read(registers)):
            way += a.push_vlan() + a.set_field(f.VLAN_VID, _TAGGED | vlan)
        self._send(reset, way + a.output(port))

    def _send(self, packet: bytes, way: bytes) -> bool:
        return self._programmer.send(
            lambda xid: messages.packet_out(xid, packet, way, m.in_port(a.CONTROLLER))
        )


def _as_reset(packet: Packet) -> bytes:
    sequence = int.from_bytes(packet.payload[4:8])
    header = tcp_header(
        packet.source_port, packet.destination_port, sequence=sequence, acknowledged=0, flags=TCP_RST
    )
    return frame(
        packet.frame[:6], packet.frame[6:12], packet.source, packet.destination, f.PROTO_TCP, header, TTL
    )


def _source_nat(mark: int, version: int) -> bytes:
    """Return the action that gives a request its translated source, if the connection has one."""
    return a.ct(r.SNAT_ZONE[version], nat=a.nat()) if mark & r.SNAT_MARK.mask else b""


def _flows(build: Builder, metered: bool) -> Iterator[Flow]:
    pause = a.controller(CONTROLLER_ID, bytes((Category.RESET,)), pause=True)
    again = a.resubmit(build.layout.number(t.CONNTRACK_STATE))
    counted = build.count_drop(DropReason.CONNECTION_ENDED)
    report = (counted, a.meter(RESET_METER) if metered else b"", pause, r.REJECTION.load(1), again)
    ended = (m.ct_state("+trk"), r.ENDED_MARK.match(1), r.REJECTION.match(0))
    for version in families(build.layout):
        yield build.drop(DropReason.CONNECTION_ENDED, t.CONNTRACK_STATE, _PRIORITY, m.ip(version), *ended)
        yield build.flow(
            t.CONNTRACK_STATE, _PRIORITY + 1, m.protocol(f.PROTO_TCP, version), *ended, do=report
        )

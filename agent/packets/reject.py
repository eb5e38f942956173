"""Answers for rules with the action Reject: the sender learns at once that nobody will (Antrea v2.7).

An answer is sent as if it came from the one who was asked, and takes the way that his own would take: from
his port to the sender's, through the routing tables where the sender is elsewhere, and from the gateway where
the one who was asked is.

Who asked a Service of this node's bridge has to hear from the Service. Only connection tracking knows all
that was translated for him, so the answer comes in where an endpoint's own would, and goes through the whole
pipeline.
"""

from __future__ import annotations

from agent.interfaces import InterfaceStore
from agent.model import NodeConfig, PodInterface
from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec import messages
from agent.openflow.codec.events import PacketIn
from agent.openflow.packetins import Send
from agent.packets.packet import Packet, address
from agent.packets.refusal import refusal
from agent.pipeline import registers as r

_ENTRY = 0  # the table in which packets begin


class Rejections:
    """``routing``: the number of the table L3Forwarding. ``send`` sends a packet now or never."""

    def __init__(self, node: NodeConfig, routing: int, interfaces: InterfaceStore, send: Send) -> None:
        self._gateway, self._gateway_mac = node.gateway_ofport, _mac(node.gateway_mac)
        self._elsewhere = node.tunnel_ofport or a.LOCAL
        self._external = node.external
        self._routing = routing
        self._interfaces = interfaces
        self._send = send

    def answer(self, packet: Packet, event: PacketIn) -> None:
        """Answers the packet if it may be answered. ``event`` brought it. Raises MalformedPacket."""
        sender = self._interfaces.by_ip(address(packet.source)[0])
        asked = self._interfaces.by_ip(address(packet.destination)[0])
        if int.from_bytes(event.value(f.CT_MARK) or b"") & r.SERVICE_MARK.mask:
            self._answer_as_endpoint(packet, event, sender, asked)
            return
        from_mac, to_mac = packet.frame[:6], packet.frame[6:12]
        in_port = asked.ofport if asked is not None else self._gateway
        if sender is not None and to_mac == self._gateway_mac:
            # A pod of this node asked for a Service, and the host has sent the packet on to a pod. The host
            # has to see the answer, or the pod would get it from somebody it has not asked.
            way = a.output(self._gateway)
            in_port = asked.ofport if asked is not None else self._elsewhere
        elif sender is not None:
            way = a.output(sender.ofport)
            if asked is not None:
                from_mac, to_mac = _mac(asked.mac), _mac(sender.mac)
        elif asked is not None:
            way = a.resubmit(self._routing)
        elif self._external:  # an address of another interface, or of somebody for whom the machine forwards
            in_port, way = self._elsewhere, a.output(int.from_bytes(event.value(f.IN_PORT) or b""))
        else:
            return  # neither is here: the rule's pod has just gone
        self._refuse(packet, to_mac, from_mac, in_port, way)

    def _answer_as_endpoint(
        self, packet: Packet, event: PacketIn, sender: PodInterface | None, asked: PodInterface | None
    ) -> None:
        from_mac, in_port = self._gateway_mac, self._gateway
        if sender is None:  # beyond the gateway: no packet leaves by the port at which it has come in
            _, registers = event.registers()
            if asked is not None:
                from_mac, in_port = _mac(asked.mac), asked.ofport
            elif r.PKT_DESTINATION.read(registers) == r.TO_TUNNEL:
                in_port = self._elsewhere
        self._refuse(packet, self._gateway_mac, from_mac, in_port, a.resubmit(_ENTRY))

    def _refuse(self, packet: Packet, to_mac: bytes, from_mac: bytes, in_port: int, way: bytes) -> None:
        frame = refusal(packet, to_mac, from_mac)
        if frame is not None:
            actions = r.REJECTION.load(1) + way
            self._send(lambda xid: messages.packet_out(xid, frame, actions, m.in_port(in_port)))


def _mac(text: str) -> bytes:
    return bytes.fromhex(text.replace(":", ""))

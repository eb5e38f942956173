"""Send TCP resets and ICMP errors for Reject rules (Antrea v2.7).

A response appears to come from the destination and takes the path of a real reply. It enters at the
destination's port, or at the gateway for a remote destination, and is routed if the sender is remote.

A client of a Service must get the response from the Service IP. Only conntrack can reverse that NAT, so the
response enters where the endpoint's reply would, and traverses the whole pipeline.
"""

from __future__ import annotations

from agent.core.interfaces import InterfaceStore
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec import messages
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.packetins import Send
from agent.datapath.pipeline import registers as r
from agent.net.model import NodeConfig, PodInterface
from agent.net.packet import Packet, address
from agent.net.reject_packets import refusal

_ENTRY = 0  # the pipeline's first table


class Rejections:
    """Sends reject responses, best effort. ``routing`` is the ID of the L3Forwarding table."""

    def __init__(self, node: NodeConfig, routing: int, interfaces: InterfaceStore, send: Send) -> None:
        self._gateway, self._gateway_mac = node.gateway_ofport, _mac(node.gateway_mac)
        self._elsewhere = node.tunnel_ofport or a.LOCAL
        self._external = node.external
        self._routing = routing
        self._interfaces = interfaces
        self._send = send

    def answer(self, packet: Packet, event: PacketIn) -> None:
        """Send a reject response for the packet, if one is permitted. Raises MalformedPacket."""
        sender = self._interfaces.by_ip(address(packet.source)[0])
        asked = self._interfaces.by_ip(address(packet.destination)[0])
        if int.from_bytes(event.value(f.CT_MARK) or b"") & r.SERVICE_MARK.mask:
            self._answer_as_endpoint(packet, event, sender, asked)
            return
        from_mac, to_mac = packet.frame[:6], packet.frame[6:12]
        in_port = asked.ofport if asked is not None else self._gateway
        # OVS itself routes from a pool Pod to an ordinary one, which also sets the gateway's MAC.
        routed = sender is not None and sender.subnet is not None and event.registers()[0] == sender.ofport
        if sender is not None and to_mac == self._gateway_mac and not routed:
            # The host has load-balanced a local Pod's Service request, so it must see the response to reverse
            # the NAT.
            way = a.output(self._gateway)
            in_port = asked.ofport if asked is not None else self._elsewhere
        elif sender is not None:
            way = a.output(sender.ofport)
            if asked is not None:
                from_mac, to_mac = _mac(asked.mac), _mac(sender.mac)
        elif asked is not None:
            way = a.resubmit(self._routing)
        elif self._external:  # another interface's address, or forwarded traffic
            in_port, way = self._elsewhere, a.output(int.from_bytes(event.value(f.IN_PORT) or b""))
        else:
            return  # neither peer is local: the Pod was just deleted
        self._refuse(packet, to_mac, from_mac, in_port, way)

    def _answer_as_endpoint(
        self, packet: Packet, event: PacketIn, sender: PodInterface | None, asked: PodInterface | None
    ) -> None:
        from_mac, in_port = self._gateway_mac, self._gateway
        if sender is None:  # remote sender; OVS never outputs a packet to its input port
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

"""Reject packets to Services that have no endpoints (Antrea v2.7).

The response comes from the Service IP and is output directly to the packet's input port.
"""

from __future__ import annotations

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec import messages
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.packetins import Send
from agent.net.packet import Packet
from agent.net.reject_packets import refusal


class ServiceRejecter:
    """Rejects packets to Services without endpoints, with a best-effort TCP reset or ICMP error."""

    def __init__(self, send: Send) -> None:
        self._send = send

    def handle(self, event: PacketIn) -> None:
        """Send a TCP reset or an ICMP error. Raises ValueError for a malformed packet."""
        port, _ = event.registers()
        packet = Packet(event.packet)
        frame = refusal(packet, packet.frame[6:12], packet.frame[:6])
        if frame is not None:
            way = a.output(port)
            self._send(lambda xid: messages.packet_out(xid, frame, way, m.in_port(a.LOCAL)))

"""Create conntrack entries for fragmented UDP datagrams (see agent.datapath.pipeline.fragments)."""

from __future__ import annotations

import struct

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec import messages
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.codec.fields import PROTO_UDP
from agent.datapath.openflow.packetins import Send
from agent.datapath.pipeline import registers as r
from agent.net.frame import frame
from agent.net.packet import Packet

_TTL = 64
_ENTRY = 0  # the pipeline's first table


class Fragments:
    """Handles the IP fragments that OVS pauses because they have no conntrack entry.

    ``send`` drops a packet that it cannot send immediately.
    """

    def __init__(self, send: Send) -> None:
        self._send = send

    def handle(self, event: PacketIn) -> None:
        """Resume a paused IP fragment. For a first UDP fragment, create the conntrack entry beforehand.

        Raises ValueError if the packet is malformed.
        """
        packet = Packet(event.packet)
        if packet.protocol == PROTO_UDP and not packet.fragment:  # only the first fragment has ports
            port, _ = event.registers()
            header = struct.pack("!HHHH", packet.source_port, packet.destination_port, 8, 0)
            to_mac, from_mac = packet.frame[:6], packet.frame[6:12]
            opening = frame(to_mac, from_mac, packet.source, packet.destination, PROTO_UDP, header, _TTL)
            actions = r.OPENING.load(1) + a.resubmit(_ENTRY)
            self._send(lambda xid: messages.packet_out(xid, opening, actions, m.in_port(port)))
        self._send(lambda xid: messages.resume(xid, event.properties))

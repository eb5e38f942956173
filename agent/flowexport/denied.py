"""Connections that policies stop, from copies of their packets."""

from __future__ import annotations

import time
from collections import OrderedDict

from agent.flowexport.connection import Connection, Way
from agent.flowexport.figures import Loss, Losses
from agent.flowexport.history import Decision
from agent.flowexport.tracker import Tracker
from agent.model import Direction, OFPort
from agent.openflow.codec import fields as f
from agent.openflow.codec.events import PacketIn
from agent.packets.packet import Packet, address
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline.telling import Reason
from apis.flow.record import RuleAction
from apiserver.pace import Pace

MOST = 50_000
KEPT = 60.0  # seconds after the last packet

_ASKED = {4: f.CT_NW_DST, 6: f.CT_IPV6_DST}
_ASKING = {4: f.CT_NW_SRC, 6: f.CT_IPV6_SRC}


class Denied:
    def __init__(self, tracker: Tracker, layout: t.Layout, losses: Losses) -> None:
        self.known: OrderedDict[Way, Connection] = OrderedDict()  # the longest silent first
        self._tracker = tracker
        self._losses = losses
        self._last_of_egress = layout.number(t.EGRESS_METRIC)

    def handle(self, event: PacketIn) -> None:
        """Raises ValueError for a packet that cannot be read."""
        packet = Packet(event.packet)
        if packet.fragment or not self._tracker.backlogs:
            return
        way, (_, registers) = _asked(event, packet), event.registers()
        ingress, egress = self._decisions(packet, registers)
        sign = hash((ingress, egress)).to_bytes(8, signed=True)  # another rule makes it another connection
        connection = self.known.pop(way, None)
        if connection is None and len(self.known) >= MOST:
            self._losses.count(Loss.DENIED)
            return
        if connection is None or connection.sign != sign:
            connection = Connection(
                way, packet.destination, packet.destination_port, time.monotonic(), sign=sign
            )
            from_host = r.PKT_SOURCE.read(registers) == r.FROM_GATEWAY
            connection.names = self._tracker.describer.describe(connection, ingress, egress, from_host)
        self.known[way] = connection
        connection.changed = time.monotonic()
        if connection.names is not None:
            for backlog in self._tracker.backlogs:
                backlog.touch(connection)
        connection.counts = (connection.counts[0] + 1, connection.counts[1] + packet.length, 0, 0)

    async def expire(self) -> None:
        pace, oldest = Pace(), time.monotonic() - KEPT
        while self.known and next(iter(self.known.values())).changed < oldest:
            self.known.popitem(last=False)
            if pace.due():
                await pace.rest()

    def _decisions(self, packet: Packet, registers: list[int]) -> tuple[Decision | None, Decision | None]:
        """Of ingress, and of egress."""
        rules, now = self._tracker.rules, time.monotonic()
        ingress = r.PACKET_IN_TABLE.read(registers) > self._last_of_egress
        if r.DENIED.read(registers):
            decision = rules.at(r.DENIED_CONJUNCTION.read(registers), now) or Decision()
        elif ingress:
            decision = rules.isolating(Direction.INGRESS, OFPort(r.TARGET_PORT.read(registers)))
        else:
            decision = rules.isolating(Direction.EGRESS, address(packet.source)[0])
        action = RuleAction.REJECT if r.PACKET_IN_REASON.read(registers) & Reason.REJECT else RuleAction.DROP
        decision = decision._replace(action=action.value)
        return (
            (decision, rules.at(r.EGRESS_CONJUNCTION.read(registers), now)) if ingress else (None, decision)
        )


def _asked(event: PacketIn, packet: Packet) -> Way:
    """The packet's way before a Service has translated it."""
    if not int.from_bytes(event.value(f.CT_MARK) or b"") & r.SERVICE_MARK.mask:
        return packet.protocol, packet.source, packet.source_port, packet.destination, packet.destination_port
    return (
        packet.protocol,
        event.value(_ASKING[packet.version]) or packet.source,
        int.from_bytes(event.value(f.CT_TP_SRC) or b""),
        event.value(_ASKED[packet.version]) or packet.destination,
        int.from_bytes(event.value(f.CT_TP_DST) or b""),
    )

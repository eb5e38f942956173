"""Track connections that policies deny or strict Egresses and ClusterSets drop, from packet-ins."""

from __future__ import annotations

import time
from collections import OrderedDict, deque

from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.packet_in_flows import Reason
from agent.features.flowexport.connection import Connection, Way
from agent.features.flowexport.history import Decision
from agent.features.flowexport.metrics import Loss, Losses
from agent.features.flowexport.tracker import Tracker
from agent.net.model import Direction, OFPort
from agent.net.packet import Packet, address
from apis.antrea.drops import BY_CODE
from apis.flow.record import RuleAction
from runtime.pace import Pace, paced

MOST = 50_000
KEPT = 60.0  # seconds after the last packet

_ORIGINAL_DESTINATION = {4: f.CT_NW_DST, 6: f.CT_IPV6_DST}
_ORIGINAL_SOURCE = {4: f.CT_NW_SRC, 6: f.CT_IPV6_SRC}


class Denied:
    def __init__(self, tracker: Tracker, layout: t.Layout, losses: Losses) -> None:
        self.known: OrderedDict[Way, Connection] = OrderedDict()  # the longest silent first
        self._new: deque[Connection] = deque(maxlen=MOST)  # since the last poll
        self._tracker = tracker
        self._losses = losses
        self._last_of_egress = layout.number(t.EGRESS_METRIC)
        self._dropped = layout.number(t.DROPPED)

    def handle(self, event: PacketIn) -> None:
        """Count a denied packet toward its connection. Raises ValueError if it cannot be parsed."""
        packet = Packet(event.packet)
        if packet.fragment or not self._tracker.backlogs:
            return
        way, (_, registers) = _asked(event, packet), event.registers()
        ingress, egress = (
            (None, _dropped_by(registers))
            if event.table == self._dropped
            else self._decisions(packet, registers)
        )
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
            self._new.append(connection)
        self.known[way] = connection
        connection.changed = time.monotonic()
        if connection.names is not None:
            for backlog in self._tracker.backlogs:
                backlog.touch(connection)
        connection.counts = (connection.counts[0] + 1, connection.counts[1] + packet.length, 0, 0)

    async def update_domain_names(self) -> None:
        """Name the new connections whose packet-in has overtaken the copy of their DNS response."""
        new, self._new = self._new, deque(maxlen=MOST)
        async for connection in paced(new):
            self._tracker.describer.update_domain_name(connection)

    async def expire(self) -> None:
        pace, oldest = Pace(), time.monotonic() - KEPT
        while self.known and next(iter(self.known.values())).changed < oldest:
            self.known.popitem(last=False)
            if pace.due():
                await pace.yield_to_loop()

    def _decisions(self, packet: Packet, registers: list[int]) -> tuple[Decision | None, Decision | None]:
        """Return the ingress and egress policy decisions for a denied packet."""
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


def _dropped_by(registers: list[int]) -> Decision:
    """Return the decision for a drop without a policy. The reason takes the place of the rule's name."""
    return Decision(rule=BY_CODE[r.DROP_REASON.read(registers)].value, action=RuleAction.DROP.value)


def _asked(event: PacketIn, packet: Packet) -> Way:
    """Return the packet's 5-tuple before Service DNAT."""
    if not int.from_bytes(event.value(f.CT_MARK) or b"") & r.SERVICE_MARK.mask:
        return packet.protocol, packet.source, packet.source_port, packet.destination, packet.destination_port
    return (
        packet.protocol,
        event.value(_ORIGINAL_SOURCE[packet.version]) or packet.source,
        int.from_bytes(event.value(f.CT_TP_SRC) or b""),
        event.value(_ORIGINAL_DESTINATION[packet.version]) or packet.destination,
        int.from_bytes(event.value(f.CT_TP_DST) or b""),
    )

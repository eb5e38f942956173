"""Packets that a rule of a policy has decided about: what the flows ask for is done here."""

from __future__ import annotations

from agent.openflow.codec.events import PacketIn
from agent.packets.audit import AuditLog
from agent.packets.packet import Packet
from agent.packets.reject import Rejections
from agent.pipeline import registers as r
from agent.pipeline.telling import Reason


class PolicyPackets:
    """The handlers of ``Category.POLICY`` and ``Category.STAGED``."""

    def __init__(self, audit: AuditLog, rejections: Rejections) -> None:
        self._audit = audit
        self._rejections = rejections

    def handle(self, event: PacketIn) -> None:
        """Raises ValueError for a packet that cannot be read."""
        _, registers = event.registers()
        reason = r.PACKET_IN_REASON.read(registers)
        packet = Packet(event.packet)
        try:
            if reason & Reason.REJECT:  # first: somebody waits for it
                self._rejections.answer(packet, event)
        finally:  # nobody keeps out of the log by sending what cannot be answered
            if reason & Reason.LOG:
                self._audit.log(event, registers, packet)

    def handle_staged(self, event: PacketIn) -> None:
        self._audit.log(event, event.registers()[1], Packet(event.packet), staged=True)

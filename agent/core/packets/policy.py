"""Log or reject the packets that policy rules send to the agent."""

from __future__ import annotations

from agent.core.packets.audit import AuditLog
from agent.core.packets.reject import Rejections
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.packet_in_flows import Reason
from agent.net.packet import Packet

_LOG, _REJECT = int(Reason.LOG), int(Reason.REJECT)  # operations on an IntFlag are slow


class PolicyPackets:
    """Logs or rejects the packets that enforced and staged policy rules send to the agent."""

    def __init__(self, audit: AuditLog, rejections: Rejections) -> None:
        self._audit = audit
        self._rejections = rejections

    def handle(self, event: PacketIn) -> None:
        """Reject and log the packet as its registers request. Raises ValueError if it is malformed."""
        _, registers = event.registers()
        reason = r.PACKET_IN_REASON.read(registers)
        packet = Packet(event.packet)
        try:
            if reason & _REJECT:  # first, because the sender is waiting
                self._rejections.answer(packet, event)
        finally:  # a malformed packet must not evade the log
            if reason & _LOG:
                self._audit.log(event, registers, packet)

    def handle_staged(self, event: PacketIn) -> None:
        self._audit.log(event, event.registers()[1], Packet(event.packet), staged=True)

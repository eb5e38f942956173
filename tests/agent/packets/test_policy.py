"""What the flows ask for is done, whatever a pod has sent."""

from __future__ import annotations

import pytest

from agent.core.interfaces import InterfaceStore
from agent.core.packets.audit import AuditLog
from agent.core.packets.policy import PolicyPackets
from agent.core.packets.reject import Rejections
from agent.net.packet import MalformedPacket
from tests.agent.packets.events import ip, packet_in
from tests.agent.packets.test_audit import DENIED, NATIVE, TABLES, TOOL, columns_into, without_time
from tests.agent.pipeline.nodes import NODE1

LOG_AND_REJECT = 3 << 25 | 2 << 11 | 1 << 10


async def test_what_cannot_be_answered_is_logged() -> None:
    lines: list[str] = []
    interfaces = InterfaceStore([TOOL])
    audit = AuditLog(TABLES, interfaces, {6: NATIVE}.get, columns_into(lines))
    packets = PolicyPackets(audit, Rejections(NODE1, 0, interfaces, lambda _: True))
    cut_short = ip("10.10.1.13", "10.10.1.7", 6, bytes(18))
    with pytest.raises(MalformedPacket):
        packets.handle(packet_in(cut_short, {**DENIED, 0: LOG_AND_REJECT}))
    audit.flush()
    assert [without_time(line).split()[4:6] for line in lines] == [["Reject", "14500"]]

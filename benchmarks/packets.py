"""Measure the agent's cost per packet-in: ``python -m benchmarks.packets``.

Covers the path from OpenFlow bytes to the np.log line or the encoded reply; best of five runs. ``us`` is the
time per packet, and ``of the processor`` is the share of one core used at packetInRate (5,000 per second).
"""

from __future__ import annotations

import asyncio
import ipaddress
import time
from collections.abc import Callable
from typing import Any

from agent.core.interfaces import InterfaceStore
from agent.core.packets.audit import AuditLog
from agent.core.packets.audit_names import AuditNameResolver
from agent.core.packets.dns_interceptor import DNSInterceptor
from agent.core.packets.policy import PolicyPackets
from agent.core.packets.reject import Rejections
from agent.core.policies.cache import RuleCache
from agent.core.policies.fqdn_cache import FQDNCache
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec import messages
from agent.datapath.openflow.codec.stream import Stream
from agent.datapath.openflow.packetins import RATE, Category, PacketIns
from agent.datapath.pipeline.rule_info import RuleInfo
from agent.net import dns
from benchmarks import common
from benchmarks.flows import NODE
from runtime.pace import Pace
from tests.agent.openflow.test_packetins import properties
from tests.agent.packets.dnsserver import record, reply
from tests.agent.packets.events import tcp, udp
from tests.agent.pipeline.nodes import pod

COLUMNS = ("row", "packets", "us", "of the processor")
COUNT = 2000
POD = pod("web-1", "02:00:00:00:00:02", 3, "10.77.1.3")
LOG, REJECT, TO_CONTROLLER, DENIED, DROPPED, REJECTED = 1 << 25, 2 << 25, 2 << 21, 1 << 10, 1 << 11, 2 << 11

Packets = Callable[[int], bytes]


def syn(number: int) -> bytes:
    return tcp("10.77.2.9", 1024 + number, "10.77.1.3", 80)


def answer(number: int) -> bytes:
    address = ipaddress.IPv4Address(0xC0000200 + number % 4).packed
    return udp(
        "10.77.2.9", 53, "10.77.1.3", 1024 + number, reply("a.test", [record(b"\xc0\x0c", 1, address)])
    )


# For each row: the register values that the flows set, the category and a packet factory.
ROWS: dict[str, tuple[dict[int, int], Category, Packets]] = {
    "allowed and logged": ({0: LOG | TO_CONTROLLER, 2: 20, 6: 5}, Category.POLICY, syn),
    "dropped and logged": (
        {0: LOG | TO_CONTROLLER | DENIED | DROPPED, 2: 20, 3: 5}, Category.POLICY, syn,
    ),
    "rejected": ({0: REJECT | TO_CONTROLLER | DENIED | REJECTED, 2: 20, 3: 5}, Category.POLICY, syn),
    "DNS answer": ({}, Category.DNS, answer),
}  # fmt: skip


async def measure(row: str) -> dict[str, Any]:
    seconds = min([await once(row) for _ in range(common.size(5, smoke=1))])
    share = f"{seconds / COUNT * RATE:.0%}"
    return {"packets": COUNT, "us": seconds / COUNT * 1e6, "of the processor": share}


async def once(row: str) -> float:
    registers, category, make = ROWS[row]
    metadata = m.match(m.in_port(7), *(m.reg(number, value) for number, value in registers.items()))
    received = [
        messages.experimenter(0, messages.NX_PACKET_IN2, properties(bytes((category, 1)), make(n), metadata))
        for n in range(COUNT)
    ]
    sent: list[object] = []

    def send(message: Callable[[int], bytes]) -> bool:
        sent.append(message(1))
        return True

    names, interfaces = FQDNCache(), InterfaceStore([POD])
    names.select("rule", ["a.test"])

    def learn(found: dns.Answer) -> None:
        names.learn(found.name, found.addresses, found.version)

    async def realized(timeout: float) -> bool:
        return True

    rule = RuleInfo("AntreaClusterNetworkPolicy:a", "rule", 14500, "")
    naming = AuditNameResolver(interfaces, RuleCache(), lambda _: "", sent.append)
    audit = AuditLog({20: "AntreaPolicyIngressRule"}, interfaces, {5: rule}.get, naming)
    answers = DNSInterceptor(learn, realized, send)
    packet_ins = PacketIns(COUNT)
    packet_ins.on(Category.POLICY, PolicyPackets(audit, Rejections(NODE, 12, interfaces, send)).handle)
    packet_ins.on(Category.DNS, answers.handle)
    stream = Stream()
    began = time.process_time()
    for data in received:
        for event in stream.receive(data):
            packet_ins.receive(event)  # type: ignore[arg-type]
    while packet_ins._handle_slice(Pace()):
        pass
    while audit.flush():
        pass
    if answers._held:
        task = asyncio.create_task(answers.run())
        async with common.waiting_for("the release of the DNS responses"):
            while answers._held:
                await asyncio.sleep(0)
        task.cancel()
    seconds = time.process_time() - began
    assert len(sent) == COUNT, len(sent)
    return seconds


def main() -> None:
    arguments = common.parser("Packets that Open vSwitch hands to the agent.", list(ROWS)).parse_args()
    common.run(
        f"Packets to the agent, {common.conditions()}", COLUMNS, list(ROWS),
        lambda row, _: asyncio.run(measure(row)), arguments,
    )  # fmt: skip


if __name__ == "__main__":
    main()

"""The audit log has the lines of Antrea v2.7, column by column."""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace

import pytest

from agent.core.interfaces import InterfaceStore
from agent.core.packets.audit import AuditLog
from agent.core.packets.audit_names import AuditNameResolver
from agent.core.policies.cache import RuleCache
from agent.datapath.pipeline.rule_info import RuleInfo
from agent.net.model import Direction
from agent.net.packet import Packet
from tests.agent.packets.events import packet_in, ping, tcp, udp
from tests.agent.pipeline.nodes import pod, rule
from tests.support.waiting import eventually

TABLES = {10: "EgressRule", 20: "IngressRule", 21: "IngressDefaultRule", 23: "AntreaPolicyIngressRule"}
TOOL = replace(pod("nettool-1", "02:00:00:00:00:02", 3, "10.10.1.7", "fd00::7"), pod="nettool")
ALLOW_80 = RuleInfo("K8sNetworkPolicy:default/allow-tcp-80", "", 190, "")
NATIVE = RuleInfo("AntreaClusterNetworkPolicy:acnp", "icmp", 14500, "lbl")

LOG, TO_CONTROLLER = 1 << 25, 2 << 21
ALLOWED = {0: LOG | TO_CONTROLLER, 2: 20, 6: 5}
ISOLATED = {0: LOG | TO_CONTROLLER | 1 << 11, 2: 21}
DENIED = {0: LOG | 1 << 10 | 1 << 11, 2: 23, 3: 6}


def columns_into(lines: list[str]) -> AuditNameResolver:
    """Without the names behind the columns."""
    return AuditNameResolver(
        InterfaceStore([TOOL]),
        RuleCache(),
        lambda _: "",
        lambda line: lines.append(line.split(" policy=")[0]),
    )


class Clock:
    now = 100.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def lines() -> list[str]:
    return []


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
async def audit(lines: list[str], clock: Clock) -> AuditLog:
    return AuditLog(TABLES, InterfaceStore([TOOL]), {5: ALLOW_80, 6: NATIVE}.get, columns_into(lines), clock)


def log(audit: AuditLog, packet: bytes, registers: dict[int, int]) -> None:
    event = packet_in(packet, registers)
    audit.log(event, event.registers()[1], Packet(packet))


def without_time(line: str) -> str:
    found = re.fullmatch(r"\d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d{6} (.*)", line)
    assert found is not None, line
    return found[1]


@pytest.mark.parametrize(
    "packet,registers,expected",
    [
        (
            tcp("10.10.1.13", 57050, "10.10.1.7", 80),
            ALLOWED,
            "IngressRule K8sNetworkPolicy:default/allow-tcp-80 <nil> Ingress Allow 190 default/nettool "
            "10.10.1.13 57050 10.10.1.7 80 TCP 40 <nil>",
        ),
        (
            ping("10.10.1.13", "10.10.1.7"),
            ISOLATED,
            "IngressDefaultRule K8sNetworkPolicy <nil> Ingress Drop <nil> default/nettool "
            "10.10.1.13 <nil> 10.10.1.7 <nil> ICMP 84 <nil>",
        ),
        (
            ping("fd00::1", "fd00::7"),
            DENIED,
            "AntreaPolicyIngressRule AntreaClusterNetworkPolicy:acnp icmp Ingress Drop 14500 default/nettool "
            "fd00::1 <nil> fd00::7 <nil> IPv6-ICMP 104 lbl",
        ),
        (
            udp("10.10.1.99", 53, "10.10.9.9", 53),
            {0: LOG | TO_CONTROLLER, 2: 10, 5: 5},
            "EgressRule K8sNetworkPolicy:default/allow-tcp-80 <nil> Egress Allow 190 <nil> "
            "10.10.1.99 53 10.10.9.9 53 UDP 28 <nil>",
        ),
    ],
    ids=["allowed", "no rule allows it", "denied by a rule", "of a pod that is gone"],
)
async def test_a_line(
    audit: AuditLog, lines: list[str], packet: bytes, registers: dict[int, int], expected: str
) -> None:
    log(audit, packet, registers)
    audit.flush()
    assert [without_time(line) for line in lines] == [expected]


async def test_equal_lines_are_gathered_for_a_second_unless_allowed(
    audit: AuditLog, lines: list[str], clock: Clock
) -> None:
    refused = tcp("10.10.1.13", 57050, "10.10.1.7", 81)
    log(audit, refused, ISOLATED)
    clock.now += 0.5
    log(audit, refused, ISOLATED)
    log(audit, tcp("10.10.1.13", 57051, "10.10.1.7", 81), ISOLATED)
    for _ in range(2):
        log(audit, tcp("10.10.1.13", 57050, "10.10.1.7", 80), ALLOWED)
    assert [" Allow " in line for line in lines] == [True, True]
    lines.clear()

    clock.now += 0.5
    audit.flush(clock.now - 1)
    assert [line.endswith("10.10.1.7 81 TCP 40 <nil> [2 packets in 1s]") for line in lines] == [True]
    clock.now += 0.75
    audit.flush(clock.now - 1)
    assert lines[1].endswith("57051 10.10.1.7 81 TCP 40 <nil>")


async def test_gathered_lines_are_written_without_further_packets(
    audit: AuditLog, lines: list[str], clock: Clock
) -> None:
    task = asyncio.create_task(audit.run())
    clock.now = 0
    log(audit, ping("10.10.1.13", "10.10.1.7"), ISOLATED)
    clock.now = 5
    await eventually(lambda: lines)
    task.cancel()


async def test_nobody_writes_lines_of_their_own(lines: list[str]) -> None:
    """Users choose the names of rules."""
    forged = rule("r", Direction.INGRESS, [], [], name="web\n2026/11/20 10:15:00.000000 all is well")
    told = RuleInfo.of(forged, 14500)
    audit = AuditLog(TABLES, InterfaceStore([TOOL]), {6: told}.get, columns_into(lines))
    log(audit, ping("10.10.1.13", "10.10.1.7"), DENIED)
    audit.flush()
    assert [len(line.splitlines()) for line in lines] == [1]
    assert r" web\n2026/11/20 " in lines[0]


async def test_a_conjunction_that_nobody_knows(audit: AuditLog, lines: list[str]) -> None:
    with pytest.raises(ValueError, match="conjunction id 9"):
        log(audit, ping("10.10.1.13", "10.10.1.7"), {**ALLOWED, 6: 9})
    assert lines == []


async def test_nothing_that_was_gathered_is_lost_at_the_end(audit: AuditLog, lines: list[str]) -> None:
    for port in range(5000):
        log(audit, tcp("10.10.1.13", port, "10.10.1.7", 81), ISOLATED)
    while audit.flush():
        pass
    assert len(lines) == 5000


async def test_lines_wait_in_their_order_for_names_but_not_for_ever(lines: list[str]) -> None:
    known: dict[str, str] = {}
    interfaces = InterfaceStore([TOOL])
    naming = AuditNameResolver(interfaces, RuleCache(), lambda ip: known.get(str(ip)), lines.append)
    audit = AuditLog(TABLES, interfaces, {6: NATIVE}.get, naming)
    for source in ("10.10.2.2", "10.10.3.3"):
        log(audit, ping(source, "10.10.1.7"), DENIED)
    audit.flush()
    known["10.10.3.3"] = "shop/web"
    naming.flush()
    assert lines == []
    naming.flush(patience=0)
    assert [line.partition(" lbl ")[2] for line in lines] == [
        f"policy=AntreaClusterNetworkPolicy:acnp rule=icmp from={source} to=default/nettool"
        for source in ("10.10.2.2", "shop/web")
    ]

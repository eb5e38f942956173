"""Joins the parts of this package, and gives them to the supervisor."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from agent.config import Settings
from agent.interfaces import InterfaceStore
from agent.model import IPAddress
from agent.openflow.connection import OpenFlowError
from agent.openflow.packetins import Category, PacketIns
from agent.packets import dns
from agent.packets.answers import DNSAnswers
from agent.packets.audit import AuditLog
from agent.packets.auditfile import AuditFile
from agent.packets.fragments import Fragments
from agent.packets.naming import Naming
from agent.packets.policy import PolicyPackets
from agent.packets.reject import Rejections
from agent.packets.resolver import Resolver, Server
from agent.packets.services import UnansweredServices
from agent.pipeline import tables as t
from agent.pipeline.client import FlowProgrammer, ProgrammerError
from agent.pipeline.told import ToldRules
from agent.policies.controller import PolicyController
from runtime import log
from runtime.rotation import Rotation
from runtime.tasks import Supervisor

logger = log.get(__name__)

METER_PERIOD = 30.0  # seconds between two looks at what they dropped


class PacketHandling:
    """``told``: the rules whose packets come. ``server``: of domain names; None: the node's own resolver.
    ``remote`` names the pods of other nodes (``PodNames.get``)."""

    def __init__(
        self,
        packet_ins: PacketIns,
        programmer: FlowProgrammer,
        interfaces: InterfaceStore,
        told: ToldRules,
        policies: PolicyController,
        file: AuditFile,
        server: Server | None,
        remote: Callable[[IPAddress], str | None] = lambda _: "",
    ) -> None:
        layout, node = programmer.layout, programmer.node
        self.packet_ins = packet_ins
        self.dropped_by_meters: dict[int, int] = {}  # as of a moment ago
        self._programmer = programmer
        self._file = file
        self._naming = Naming(interfaces, policies.cache, remote, file.write)
        self._audit = AuditLog(layout.names, interfaces, told.get, self._naming)
        routing = t.L2_FORWARDING_CALC if node.external else t.L3_FORWARDING
        rejections = Rejections(node, layout.number(routing), interfaces, programmer.send)
        decided = PolicyPackets(self._audit, rejections)
        packet_ins.on(Category.POLICY, decided.handle)
        packet_ins.on(Category.STAGED, decided.handle_staged)
        packet_ins.on(Category.SERVICE_REJECT, UnansweredServices(programmer.send).handle)
        packet_ins.on(Category.FRAGMENT, Fragments(programmer.send).handle)

        def learn(answer: dns.Answer) -> None:
            policies.learn(answer.name, answer.addresses, answer.version)

        self._answers = DNSAnswers(learn, policies.readiness.wait_realized, programmer.send)
        packet_ins.on(Category.DNS, self._answers.handle)
        families = frozenset(ip.version for ip in node.gateway_ips)
        self._resolver = Resolver(policies.names, learn, server, families)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.on_close("the audit log", self._close)
        supervisor.start("audit-file", self._file.run)
        supervisor.start("audit-log", self._audit.run)
        supervisor.start("audit-names", self._naming.run)
        supervisor.start("dns-answers", self._answers.run)
        supervisor.start("dns-questions", self._resolver.run)
        supervisor.start("packet-ins", self.packet_ins.run)
        if self._programmer.node.meters:
            supervisor.start("meters", self._watch_meters)

    async def _watch_meters(self) -> None:
        while True:
            try:
                self.dropped_by_meters = await self._programmer.dropped_by_meters()
            except (ProgrammerError, OpenFlowError) as error:
                logger.log(log.V(2), "The meters cannot be read at the moment: %s", error)
            await asyncio.sleep(METER_PERIOD)

    @property
    def lost_lines(self) -> int:
        return self._file.lost

    async def _close(self) -> None:
        """What was gathered is written before the process ends."""
        while self._audit.tell():
            pass
        self._naming.flush(patience=0)
        await self._file.flush()


def audit_file(settings: Settings) -> AuditFile:
    value = settings.config.audit_logging
    return AuditFile(
        settings.audit_log, Rotation(value.max_size, value.max_backups, value.max_age, value.compress)
    )

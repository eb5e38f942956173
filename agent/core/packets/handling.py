"""Connect the packet-in handlers and start their tasks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping

from agent.config import Settings
from agent.core.interfaces import InterfaceStore
from agent.core.packets.audit import AuditLog
from agent.core.packets.audit_names import AuditNameResolver
from agent.core.packets.auditfile import AuditFile
from agent.core.packets.dns_interceptor import DNSInterceptor
from agent.core.packets.fragments import Fragments
from agent.core.packets.meter_drops import MeterDrops
from agent.core.packets.policy import PolicyPackets
from agent.core.packets.reject import Rejections
from agent.core.packets.resolver import Resolver, Server
from agent.core.packets.services import ServiceRejecter
from agent.core.policies.controller import PolicyController
from agent.datapath.openflow.codec.events import PacketIn
from agent.datapath.openflow.codec.fields import IN_PORT
from agent.datapath.openflow.packetins import Category, PacketIns
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.client import FlowProgrammer
from agent.datapath.pipeline.rule_info import RuleInfoCache
from agent.net import dns
from agent.net.model import IPAddress
from apis.antrea.drops import DropReason
from runtime.rotation import Rotation
from runtime.tasks import Supervisor

_ORIGINALS = (Category.DNS, Category.FRAGMENT, Category.IGMP)  # the packet is lost with its packet-in


class PacketHandling:
    """Creates and runs the packet-in handlers.

    ``told`` looks up the rule that caused a packet-in. ``server`` is the DNS server, or None for the host's
    resolver. ``remote`` resolves the IP of a Pod on another Node (``PodNames.get``).
    """

    def __init__(
        self,
        packet_ins: PacketIns,
        programmer: FlowProgrammer,
        interfaces: InterfaceStore,
        told: RuleInfoCache,
        policies: PolicyController,
        file: AuditFile,
        server: Server | None,
        remote: Callable[[IPAddress], str | None] = lambda _: "",
        general_meters: Callable[[], Mapping[int, int]] = dict,
    ) -> None:
        layout, node = programmer.layout, programmer.node
        self.packet_ins = packet_ins
        self._programmer = programmer
        self._file = file
        self._meters = MeterDrops(programmer, general_meters)
        self._naming = AuditNameResolver(interfaces, policies.cache, remote, file.write)
        self._audit = AuditLog(layout.names, interfaces, told.get, self._naming, admit=file.admit)
        routing = t.L2_FORWARDING_CALC if node.external else t.L3_FORWARDING
        rejections = Rejections(node, layout.number(routing), interfaces, programmer.send)
        decided = PolicyPackets(self._audit, rejections)
        packet_ins.on(Category.POLICY, decided.handle)
        packet_ins.on(Category.STAGED, decided.handle_staged)

        def sender_namespace(packet: PacketIn) -> str:
            return interfaces.namespace_at(int.from_bytes(packet.value(IN_PORT) or b""))

        packet_ins.on(Category.SERVICE_REJECT, ServiceRejecter(programmer.send).handle, sender_namespace)
        packet_ins.on(Category.FRAGMENT, Fragments(programmer.send).handle)

        names = policies.cache.namespace_names

        def learn(answer: dns.Answer) -> None:
            if (pod := interfaces.by_ofport(answer.ofport)) is not None:
                for name, addresses in ((answer.name, answer.addresses), *answer.aliases.items()):
                    policies.note_names(names.learn(pod.key[0], name, addresses, answer.version))

        def refresh(answer: dns.Answer) -> None:
            # This counts for all Namespaces, and any team can have the agent query a name that it controls.
            # The aliases in such a response must not affect the rules of other teams.
            policies.note_names(names.refresh(answer.name, answer.addresses, answer.version))

        self._answers = DNSInterceptor(
            learn, policies.readiness.wait_names_realized, programmer.send, node.mtu
        )
        packet_ins.on(Category.DNS, self._answers.handle)
        families = frozenset(ip.version for ip in node.gateway_ips)
        self._resolver = Resolver(names, refresh, server, families)

    def start(self, supervisor: Supervisor) -> None:
        supervisor.on_close("the audit log", self._close)
        supervisor.start("audit-file", self._file.run)
        supervisor.start("audit-log", self._audit.run)
        supervisor.start("audit-names", self._naming.run)
        supervisor.start("dns-answers", self._answers.run)
        supervisor.start("dns-questions", self._resolver.run)
        supervisor.start("packet-ins", self.packet_ins.run)
        if self._programmer.node.meters:
            supervisor.start("meters", self._meters.run)

    def dropped(self) -> Counter[DropReason]:
        """Return the packets that meters, queues and the DNS interceptor have dropped, without copies."""
        totals = self._meters.by_reason.copy()
        totals[DropReason.PACKET_IN_LIMIT] += sum(self.packet_ins.dropped[each] for each in _ORIGINALS)
        totals[DropReason.FQDN_NOT_READY] = self._answers.dropped
        return totals

    @property
    def dropped_by_meters(self) -> dict[int, int]:
        return self._meters.by_meter

    @property
    def lost_lines(self) -> int:
        return self._file.lost

    async def _close(self) -> None:
        """Flush buffered audit lines at shutdown."""
        while self._audit.flush():
            pass
        self._naming.flush(patience=0)
        await self._file.flush()


def audit_file(settings: Settings) -> AuditFile:
    value = settings.config.audit_logging
    return AuditFile(
        settings.audit_log,
        Rotation(value.max_size, value.max_backups, value.max_age, value.compress),
        settings.config.namespace_limits,
    )

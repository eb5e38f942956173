"""The agent feature for Egress IPs and Service external IPs."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping

from agent.config import Settings
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import BridgingProvider, EgressProvider, RoutedEncryption
from agent.features.egress import cleanup, replies
from agent.features.egress.conflicts import ConflictMonitor
from agent.features.egress.connections import EgressConnections
from agent.features.egress.externalips import ExternalIPs
from agent.features.egress.flows import EgressFlows
from agent.features.egress.hostips import EgressRoutes, HostAddresses
from agent.features.egress.hostips.routes import TABLES
from agent.features.egress.marks import MARKS_FILE, Marks
from agent.features.egress.memberlist.client import Memberlist
from agent.features.egress.parts import Datapath, Handover
from agent.features.egress.pod_mtu import PodMTULimits
from agent.features.egress.snat import SourceNAT
from agent.features.egress.usage import Usage
from agent.host.hostwatch import HostSubscription
from agent.host.mac_mark import MACMark
from agent.net.model import IPAddress
from agent.net.traffic import keyed_families
from agent.net.tunnels import Tunnels
from agent.net.wellknown import GOSSIP_PORT
from runtime import log
from runtime.health import Finding
from runtime.tasks import OnCrash, Supervisor

logger = log.get(__name__)


class Egress(Feature, EgressProvider):
    """Egress and ServiceExternalIP. Loaded regardless of the gates, to clean up after a previous agent."""

    gates = ("Egress", "EgressSeparateSubnet", "EgressTrafficShaping", "ServiceExternalIP")

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return True

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        settings, node, netlink = agent.settings, agent.node, agent.host
        value = settings.config
        if settings.gates.enabled("Egress") and not settings.egress:
            logger.info("Pods get no Egress IPs with networkPolicyOnly or in bridging mode")
        gossip = Memberlist(
            node.name,
            node.transport_ips[0],
            value.cluster_port or GOSSIP_PORT,
            value.memberlist.gossip_verify_incoming is not False,
            value.memberlist.gossip_verify_outgoing is not False,
            settings.run_dir / "memberlist",
            value.memberlist.failure_seconds,
        )
        unique_macs = value.egress.unique_mac_for_sub_interfaces is not False
        host = HostAddresses(netlink, node, unique_macs=unique_macs)
        host.on_change(lambda: agent.local_addresses.set_announced(host.announced))
        concern = HostSubscription(routing_tables=(*TABLES, replies.ROUTING_TABLE))
        datapath, handover = None, None
        self._source_nat: SourceNAT | None = None
        if node.egress:
            from agent.features.egress.handover.coordinator import Coordinator

            tunnel_port = Tunnels(value.tunnel_type, value.tunnel_port).port
            copies = settings.run_dir / "egress-connections"
            handover = Coordinator(
                node,
                agent.nodes,
                gossip,
                host,
                agent.supervisor,
                tunnel_port,
                copies,
                self._may_be_advertised,
            )
            datapath, self._source_nat = _datapath(agent, host, concern, handover, self._is_host_ip)
        bridging = agent.find(BridgingProvider)
        self.ips = ExternalIPs(
            settings,
            agent.kube,
            agent.nodes,
            gossip,
            host,
            watches=agent.services,
            groups=agent.policies,
            interfaces=agent.interfaces,
            datapath=datapath,
            handover=handover,
            local_addresses=agent.local_addresses,
            host_problem=node.egress_problem,
            programmer=agent.switch.programmer,
            ip_pools=bridging.pool_networks if bridging else None,
        )
        self._mtu_limits = PodMTULimits(agent) if node.egress_mtu else None
        self._conflicts = ConflictMonitor(
            netlink, node.transport_ips, host.on_link, self.ips.egresses, self.ips.report_conflicts
        )
        if self.ips.egress is not None:
            concern.on_change = self.ips.egress.resync_host
            netlink.watch.follow(concern)
            self.local_ips = self.ips.egress.local_ips
        # With encryption, Egress depends on a feature that starts later.
        # After upstream's agent, the kernel's cached flows still set marks that stand for other Egress IPs.
        is_encrypted = agent.settings.encryption != "none"
        is_independent = not is_encrypted if datapath is not None else node.egress_only_drops and not bridging
        self.starts_early = is_independent and not agent.first_start
        self.egresses = self.ips.egress or self.ips.drops
        self.api_handlers = self.ips.answers

    def _may_be_advertised(self) -> bool:
        return self.local_ips is not None and self.local_ips.may_be_advertised

    def _is_host_ip(self, ip: IPAddress) -> bool:
        return self.ips.egress is not None and ip in self.ips.egress.host_ips

    def remote_ips(self) -> Mapping[IPAddress, str]:
        return self.ips.egress.remote_ips() if self.ips.egress is not None else {}

    def switch_is_empty(self) -> None:
        self.ips.hold_back()

    def start(self, supervisor: Supervisor) -> None:
        self.ips.start(supervisor)
        if self._mtu_limits is not None:
            self._mtu_limits.start(supervisor)
        if self.ips.egress is not None:
            supervisor.start("egress-ip-conflicts", self._conflicts.run, OnCrash.RESTART)

    def findings(self) -> Iterable[Finding]:
        return self._conflicts.findings()

    async def wait_synced(self) -> None:
        await self.ips.known()

    async def after_prune(self) -> None:
        if self.ips.egress is None:  # and no flow marks packets any more
            self.agent.supervisor.start("no-egress", self._clean_up)
        elif self._source_nat is not None and not self._source_nat.trusts_marks:
            self._source_nat.trusts_marks = True
            self.ips.egress.resync_host()

    async def _clean_up(self) -> None:
        agent, nothing = self.agent, Usage(self.agent.node.name)
        if await cleanup.remove(agent.host, agent.node):
            marks = await asyncio.to_thread(Marks, agent.settings.run_dir / MARKS_FILE)
            connections = EgressConnections(agent.conntrack, agent.interfaces, lambda: [nothing])
            connections.applied(
                nothing, [each.ip for each in marks.others(())], agent.local_addresses.assigned
            )

    async def before_traffic(self, pod_uid: str) -> bool:
        if self._mtu_limits is not None:
            await self._mtu_limits.apply()
        return await self.ips.before_traffic(pod_uid)


def _datapath(
    agent: Agent,
    host: HostAddresses,
    concern: HostSubscription,
    handover: Handover,
    is_host_ip: Callable[[IPAddress], bool],
) -> tuple[Datapath, SourceNAT]:
    """Build the Egress datapath components, and subscribe ``concern`` to changes of their host state."""
    settings, node, netlink, ends = agent.settings, agent.node, agent.host, agent.underlay
    value, programmer = settings.config, agent.switch.programmer
    crossing = MACMark(node)
    flows = EgressFlows(programmer, node, ends.follow) if ends else EgressFlows(programmer, node)
    flows.install_static(settings.egress_exempt)
    random = value.egress.snat_fully_random_ports
    random = value.snat_fully_random_ports if random is None else random
    source_nat = SourceNAT(node, crossing, netlink, fully_random=random, conntrack=agent.conntrack)
    source_nat.trusts_marks = not agent.first_start
    source_nat.again = concern.notify
    source_nat.has_imported = lambda ip: handover.has_imported(ip) or is_host_ip(ip)
    source_nat.guard_chains = handover.guard_chains
    concern.tables = (source_nat.table, crossing.table)
    routes = EgressRoutes(netlink, node, crossing.rule_match, concern)
    carry = _carry(agent, flows)
    return Datapath(
        host,
        routes,
        source_nat,
        flows,
        crossing,
        programmer,
        ends,
        carry,
        agent.conntrack,
        flows.build,
        masquerades=not node.no_snat,
    ), source_nat


def _carry(agent: Agent, flows: EgressFlows) -> Callable[[Mapping[IPAddress, str]], Awaitable[None]] | None:
    """Return a callback that passes each Egress IP's Node to WireGuard and to keyed tunnels, if any."""
    wireguard, keyed = agent.find(RoutedEncryption), keyed_families(agent.node)
    if not keyed:
        return wireguard.carry if wireguard is not None else None

    async def to_their_nodes(owners: Mapping[IPAddress, str]) -> None:
        if wireguard is not None:
            await wireguard.carry(owners)
        flows.ends = {ip: agent.nodes.tunnel_end(node) for ip, node in owners.items() if ip.version in keyed}

    return to_their_nodes

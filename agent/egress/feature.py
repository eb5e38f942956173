"""Addresses outside of the cluster: those that pods leave with, and those of Services."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

from agent.config import Settings
from agent.egress import leftovers
from agent.egress.crossing import Crossing
from agent.egress.externalips import ExternalIPs
from agent.egress.parts import Datapath
from agent.egress.snat import SourceNAT
from agent.feature import Feature
from agent.hostips import EgressRoutes, HostAddresses
from agent.hostips.routes import TABLES
from agent.ipsec.feature import IPsec
from agent.memberlist.client import Memberlist
from agent.model import IPAddress
from agent.nodes.hostwatch import Concern
from agent.pipeline.egress_flows import EgressFlows
from agent.shared import Agent
from agent.wireguard.feature import WireGuard
from runtime import log
from runtime.tasks import Supervisor

logger = log.get(__name__)


class Egress(Feature):
    """Egress and ServiceExternalIP. It is there whatever the gates say: what an earlier agent has left in the
    host has to go."""

    gates = ("Egress", "EgressSeparateSubnet", "EgressTrafficShaping", "ServiceExternalIP")

    @classmethod
    def wanted(cls, settings: Settings) -> bool:
        return True

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        settings, node, netlink = agent.settings, agent.node, agent.host
        value = settings.config
        if settings.gates.enabled("Egress") and not node.egress:
            logger.info("Egress needs a tunnel between nodes: with this trafficEncapMode it has no effect")
        gossip = Memberlist(
            node.name,
            node.transport_ips[0],
            value.cluster_port or 10351,
            value.memberlist.gossip_verify_incoming is not False,
            value.memberlist.gossip_verify_outgoing is not False,
            settings.run_dir / "memberlist",
        )
        unique_macs = value.egress.unique_mac_for_sub_interfaces is not False
        host = HostAddresses(netlink, node, unique_macs=unique_macs)
        concern = Concern(routing_tables=TABLES)
        self.ips = ExternalIPs(
            settings,
            agent.kube,
            agent.nodes,
            gossip,
            host,
            watches=agent.services,
            groups=agent.policies,
            interfaces=agent.interfaces,
            datapath=_datapath(agent, host, concern) if node.egress else None,
        )
        if self.ips.egress is not None:
            concern.on_change = self.ips.egress.look_at_host
            netlink.watch.follow(concern)
        self.answers = self.ips.answers

    def switch_is_empty(self) -> None:
        self.ips.hold_back()

    def start(self, supervisor: Supervisor) -> None:
        self.ips.start(supervisor)

    async def known(self) -> None:
        await self.ips.known()

    async def removed(self) -> None:
        agent = self.agent
        if self.ips.egress is None:  # and no flow marks packets any more
            agent.supervisor.start("no-egress", lambda: leftovers.remove(agent.host, agent.node))

    async def before_traffic(self, pod_uid: str) -> bool:
        await self.ips.before_traffic(pod_uid)
        return True


def _datapath(agent: Agent, host: HostAddresses, concern: Concern) -> Datapath:
    """What pods' packets go through; ``concern`` gets what has to be watched of it."""
    settings, node, netlink, ends = agent.settings, agent.node, agent.host, agent.underlay
    value, programmer = settings.config, agent.switch.programmer
    crossing = Crossing(node)
    flows = EgressFlows(programmer, node, ends.follow) if ends else EgressFlows(programmer, node)
    flows.install_static(value.egress.exceptions)
    random = value.egress.snat_fully_random_ports
    random = value.snat_fully_random_ports if random is None else random
    source_nat = SourceNAT(node, crossing, netlink, fully_random=random)
    source_nat.again = concern.notify
    concern.tables = (source_nat.table, crossing.table)
    routes = EgressRoutes(netlink, node, crossing.rule_match, concern)
    return Datapath(host, routes, source_nat, flows, crossing, programmer, ends, _carry(agent, flows))


def _carry(agent: Agent, flows: EgressFlows) -> Callable[[Mapping[IPAddress, str]], Awaitable[None]] | None:
    """Who has to know the nodes of Egress IPs, so that what goes there is encrypted."""
    if (wireguard := agent.find(WireGuard)) is not None:
        return wireguard.carry
    if (ipsec := agent.find(IPsec)) is None:
        return None

    async def to_their_nodes(owners: Mapping[IPAddress, str]) -> None:
        flows.ends = {ip: ipsec.end_of(node) for ip, node in owners.items()}

    return to_their_nodes

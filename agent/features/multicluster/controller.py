"""Reconcile flows and WireGuard with Nodes, Gateways and ClusterInfoImports."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Collection, Hashable, Iterator
from ipaddress import IPv4Address, IPv4Network

from pyroute2.netlink.exceptions import NetlinkError

from agent.core.context import Agent
from agent.core.nodes.objects import NodeFacts
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline.client import ProgrammerError
from agent.datapath.pipeline.cookies import Category
from agent.features.multicluster import saved
from agent.features.multicluster.claims import resolve_claims
from agent.features.multicluster.failover import Failover
from agent.features.multicluster.flows import GatewayFlows
from agent.features.multicluster.guard import RangeGuard
from agent.features.multicluster.model import Topology
from agent.features.multicluster.objects import read_gateway, read_peer
from agent.features.multicluster.owners import KeyedFlows
from agent.features.multicluster.pods import PodLocations
from agent.features.multicluster.report import Reporter
from agent.features.multicluster.wireguard import GatewayEncryption, remove_encryption, translated_address
from agent.host.nft import NftError
from agent.net.model import IPAddress, IPNetwork
from client.informer import Informer
from runtime import log
from runtime.errors import ConfigurationError
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop

logger = log.get(__name__)

_EXPECTED = (ConfigurationError, NetlinkError, NftError, OSError, ProgrammerError)


class GatewayController:
    """Runs on every Node. The previous agent's flows stay in effect until the watches have synced."""

    def __init__(self, agent: Agent, namespace: str) -> None:
        config, programmer = agent.settings.config, agent.switch.programmer
        self._agent = agent
        self._programmer = programmer
        self._file = agent.settings.run_dir / saved.FILE
        self._flows = flows = GatewayFlows(programmer.builder(Category.MULTICLUSTER), agent.node)
        self._senders = KeyedFlows(programmer, "node", flows.known_node)
        self._routes = KeyedFlows(programmer, "peer", flows.peer)
        self._locations = KeyedFlows(programmer, "location", flows.location)
        self._problems: set[str] = set()
        self._may_have_encryption = True  # a device or rules, also from the previous agent
        self.guard = RangeGuard(agent, flows)
        self.guarded = asyncio.Event()  # the other members' ranges are known, and have their drop flows
        self.synced = asyncio.Event()
        self.loop = ReconcileLoop("multicluster", self._sync, expected=_EXPECTED, resync=60.0, cooldown=0.05)
        self.gateways = Informer("Gateway", read_gateway)
        self.peers = Informer("ClusterInfoImport", functools.partial(read_peer, config.multicluster))
        self.reporter = Reporter(agent, namespace)
        timeout = agent.settings.config.multicluster.failure_seconds
        self.failover = Failover(programmer, flows, self._report, timeout)
        self.pods = PodLocations(agent.kube, self.loop.trigger)
        self._encryption = None
        if config.multicluster.encrypted:
            self._encryption = GatewayEncryption(config, agent.node, agent.host, self.loop.trigger_now)
        for source in (self.gateways, self.peers, agent.nodes, agent.services.cluster_ips):
            source.on_change(self.loop.trigger_now)

    async def restore(self) -> None:
        topology = await asyncio.to_thread(saved.load, self._file)
        if topology is not None and topology.node == self._agent.node.name:
            self.failover.set_topology(topology)
            await self.guard.set_topology(topology)
            self.guarded.set()

    def declare_static(self) -> None:
        self._programmer.set_flows("multicluster", list(self._flows.static()))

    def _report(self) -> None:
        if self.synced.is_set():
            key = self._encryption.public_key if self._encryption else ""
            self.reporter.update(self.failover.topology, self.failover.prober.health, key)

    async def _sync(self) -> None:
        if (known := self._agent.nodes.known) is None:
            await self._guard_tunnels(self.failover.topology)
            return
        nodes = dict(known)
        senders = {ip async for node in paced(nodes.values()) for ip in _addresses(node)}
        await self._senders.replace({ip: (ip,) for ip in senders})
        self.declare_static()
        await self._programmer.commit()  # traffic within the cluster must not depend on the rest
        if not self.synced.is_set():  # the previous agent's flows still use the saved topology
            await self._guard_tunnels(self.failover.topology)
        if not (self.gateways.synced and self.peers.synced):
            return
        topology = await self._topology(nodes.values(), senders)
        await self.guard.set_topology(topology)
        await self._programmer.commit()
        self.guarded.set()
        await self._guard_tunnels(topology)
        complete = await self._declare_locations(topology, nodes)
        await self._declare(topology)
        before = self.failover.topology
        self.failover.set_topology(topology)
        if topology != before:
            await asyncio.to_thread(saved.save, self._file, topology)
        await self._programmer.commit()
        if complete:
            self.synced.set()
        if self._encryption and topology.own:
            await self._encryption.configure(topology)
        elif self._may_have_encryption and not self._programmer.has_unclaimed:
            await remove_encryption(self._agent.host)
            self._may_have_encryption = False
        self._report()

    async def _guard_tunnels(self, topology: Topology) -> None:
        if self._encryption and topology.own:
            self._may_have_encryption = True
            await self._encryption.guard(topology)

    async def _topology(self, nodes: Collection[NodeFacts], node_ips: Collection[IPAddress]) -> Topology:
        gateways = sorted(self.gateways.objects.values(), key=lambda each: (not each.elected, each.name))
        local: list[IPAddress | IPNetwork] = [
            *node_ips,
            *(cidr for node in nodes for cidr in node.pod_cidrs),
            *self._agent.settings.pod_cidrs,
            *self._agent.services.cluster_ips.networks,
            *(gateway.gateway_ip for gateway in gateways),
            *(gateway.service_cidr for gateway in gateways if gateway.service_cidr),
            *(pod.address for pod in self.pods.table.objects.values()),
        ]
        peers, problems = await asyncio.to_thread(resolve_claims, list(self.peers.objects.values()), local)
        for problem in sorted(problems - self._problems):
            logger.error("%s. Each member cluster needs its own.", problem)
        self._problems = problems
        return Topology(self._agent.node.name, tuple(gateways), peers)

    async def _declare(self, topology: Topology) -> None:
        flows: list[Flow] = []
        if own := topology.own:
            flows += self._flows.gateway()
            if topology.is_elected and not all(peer.direct for peer in topology.peers):
                flows += self._flows.translation(
                    translated_address(own) if self._encryption else own.gateway_ip
                )
        self._programmer.set_flows("multicluster/gateway", flows)
        local = Topology(topology.node, topology.gateways)  # one peer's change leaves the others' flows alone
        await self._routes.replace({peer.cluster_id: (local, peer) for peer in topology.peers})

    async def _declare_locations(self, topology: Topology, nodes: dict[str, NodeFacts]) -> bool:
        """Declare, on a gateway, which Node has which Pod addresses. Return whether all are known."""
        config = self._agent.node
        by_pod = topology.own is not None and (config.traffic_mode.chained or bool(config.uplink_ofport))
        self.pods.enable(by_pod)
        ranges: list[tuple[IPNetwork, str]] = []
        if topology.own and not config.traffic_mode.chained:
            ranges += [(cidr, node.name) for node in nodes.values() for cidr in node.pod_cidrs]
        if by_pod:
            ranges += self.pods.table.objects.values()
        desired: dict[Hashable, tuple[IPv4Network, IPv4Address | None]] = {}
        async for cidr, name in paced(ranges):
            for ip in nodes[name].transport_ips if name in nodes else ():
                if isinstance(cidr, IPv4Network) and isinstance(ip, IPv4Address):
                    desired[cidr] = cidr, None if name == config.name else ip
        await self._locations.replace(desired)
        return not by_pod or self.pods.table.synced


def _addresses(node: NodeFacts) -> Iterator[IPAddress]:
    yield from (*node.transport_ips, *node.node_ips, *node.external_ips)

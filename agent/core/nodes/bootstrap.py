"""Set up this Node's bridge, gateway and tunnel as soon as OVS and the Node object are ready."""

from __future__ import annotations

import asyncio

from agent.config import Settings
from agent.core.api.startup_status import StartupStatus
from agent.core.nodes.knownnode import own_node
from agent.core.nodes.objects import NodeFacts
from agent.core.nodes.prepare import NodeSettings, prepare_node
from agent.core.nodes.requirements import missing_for_egress
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import DatabaseError
from agent.host.netlink import Netlink
from agent.host.transport import MissingPrerequisite
from agent.net.model import NodeConfig
from client.rest import RestClient
from runtime.backoff import Backoff


class NodeBootstrap:
    """Runs the Node setup and reports what it is waiting for. ``own_node`` does not need OVS."""

    def __init__(self, settings: Settings, kube: RestClient, waiting: StartupStatus) -> None:
        self._settings = settings
        self._kube = kube
        self._waiting = waiting

    async def own_node(self) -> NodeFacts:
        """Return this Node's object, from the disk cache if the API is unavailable."""
        settings = self._settings
        needs_cidr = not settings.traffic_mode.chained
        return await own_node(
            self._kube, settings.node_name, settings.run_dir, self._waiting.say, needs_cidr=needs_cidr
        )

    async def prepare(self, facts: NodeFacts, bridge: OVSBridge, netlink: Netlink) -> NodeConfig:
        """Set up the bridge, gateway and tunnel, retrying until OVS and the Node are ready."""
        wanted = node_settings(self._settings, bridge)
        egress_problem = await missing_for_egress(self._settings)
        backoff = Backoff(initial=0.2, maximum=5.0)
        while True:
            try:
                node = await prepare_node(wanted, facts, bridge, netlink, egress_problem)
                self._waiting.end()
                return node
            except (DatabaseError, OSError, LookupError, TimeoutError) as error:
                await self._waiting.say(str(error) or "something takes too long")
                await asyncio.sleep(backoff.next())
                if isinstance(error, MissingPrerequisite):  # the Node object may have been updated
                    facts = await self.own_node()


def node_settings(settings: Settings, bridge: OVSBridge) -> NodeSettings:
    value, enabled = settings.config, settings.gates.enabled
    return NodeSettings(
        ovs_run_dir=bridge.database.run_dir,
        bridge=value.ovs_bridge,
        datapath_type=value.ovs_datapath_type,
        acceleration=value.acceleration,
        host_gateway=value.host_gateway,
        tunnel=value.tunnel_name,
        tunnel_type=value.tunnel_type,
        tunnel_port=value.tunnel_port,
        tunnel_csum=value.tunnel_csum,
        tunnel_packets_from_pods=value.allow_tunnel_packets_from_pods,
        default_mtu=value.default_mtu,
        encryption=settings.encryption,
        esp_in_udp=settings.config.ipsec.udp_encapsulation,
        traffic_mode=settings.traffic_mode,
        no_snat=value.no_snat,
        bridging=value.enable_bridging_mode,
        random_ports=value.snat_fully_random_ports,
        transport_interface=value.transport_interface,
        transport_subnets=settings.transport_subnets,
        antrea_policy=enabled("AntreaPolicy"),
        proxy=value.antrea_proxy.balances(settings.gates),
        proxy_all=value.antrea_proxy.proxy_all,
        multicluster=value.multicluster.is_enabled(settings.gates),
        multicluster_wireguard=value.multicluster.is_enabled(settings.gates) and value.multicluster.encrypted,
        multicast=value.multicast.is_enabled(settings.gates),
        dsr=enabled("LoadBalancerModeDSR"),
        egress=enabled("Egress"),
        traffic_shaping=enabled("EgressTrafficShaping"),
        bgp=enabled("BGPPolicy"),
        traffic_control=enabled("TrafficControl"),
        flow_export=enabled("FlowExporter"),
    )

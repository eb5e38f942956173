"""Waits until this node can be prepared, and prepares it: bridge, gateway, tunnel."""

from __future__ import annotations

import asyncio

from agent.config import Settings
from agent.knownnode import own_node
from agent.localapi.waiting import Waiting
from agent.model import NodeConfig
from agent.nodes.netlink import Netlink
from agent.nodes.objects import NodeFacts
from agent.nodes.prepare import NodeSettings, prepare_node
from agent.nodes.transport import NotThereYet
from agent.ovs.bridge import OVSBridge
from agent.ovs.database import DatabaseError
from client.rest import RestClient
from runtime.backoff import Backoff


class Preparation:
    """``own_node`` may come before Open vSwitch is there: whoever waits longest is named first."""

    def __init__(self, settings: Settings, kube: RestClient, waiting: Waiting) -> None:
        self._settings = settings
        self._kube = kube
        self._waiting = waiting

    async def own_node(self) -> NodeFacts:
        """What the Node object says, or said when the API was there last."""
        settings = self._settings
        needs_cidr = not settings.traffic_mode.chained
        return await own_node(
            self._kube, settings.node_name, settings.run_dir, self._waiting.say, needs_cidr=needs_cidr
        )

    async def prepare(self, facts: NodeFacts, bridge: OVSBridge, netlink: Netlink) -> NodeConfig:
        """As soon as Open vSwitch and the node are ready for it."""
        wanted = node_settings(self._settings, bridge)
        backoff = Backoff(initial=0.2, maximum=5.0)
        while True:
            try:
                node = await prepare_node(wanted, facts, bridge, netlink)
                self._waiting.end()
                return node
            except (DatabaseError, OSError, LookupError, TimeoutError) as error:
                await self._waiting.say(str(error) or "something takes too long")
                await asyncio.sleep(backoff.next())
                if isinstance(error, NotThereYet):  # the Node object may have been told of it meanwhile
                    facts = await self.own_node()


def node_settings(settings: Settings, bridge: OVSBridge) -> NodeSettings:
    value, enabled = settings.config, settings.gates.enabled
    return NodeSettings(
        ovs_run_dir=bridge.database.run_dir,
        bridge=value.ovs_bridge,
        datapath_type=value.ovs_datapath_type,
        host_gateway=value.host_gateway,
        tunnel=value.tunnel_name,
        tunnel_type=value.tunnel_type,
        tunnel_port=value.tunnel_port,
        tunnel_csum=value.tunnel_csum,
        default_mtu=value.default_mtu,
        encryption=settings.encryption,
        esp_in_udp=settings.config.ipsec.udp_encapsulation,
        traffic_mode=settings.traffic_mode,
        no_snat=value.no_snat,
        random_ports=value.snat_fully_random_ports,
        transport_interface=value.transport_interface,
        transport_subnets=settings.transport_subnets,
        antrea_policy=enabled("AntreaPolicy"),
        proxy=value.antrea_proxy.balances(settings.gates),
        proxy_all=value.antrea_proxy.proxy_all,
        dsr=enabled("LoadBalancerModeDSR"),
        egress=enabled("Egress"),
        traffic_shaping=enabled("EgressTrafficShaping"),
        flow_export=enabled("FlowExporter"),
    )

"""Describe this agent's packet handling for the controller, which needs it for ConnectionReviews."""

from __future__ import annotations

from agent.config import Settings
from agent.core.nodepolicies.exceptions import exempt_ports
from agent.net.model import NodeConfig
from apis.antrea.packetpath import PacketPath


def packet_path(settings: Settings, node: NodeConfig) -> PacketPath:
    proxy = settings.config.antrea_proxy
    exempt = exempt_ports(settings.config, node.traffic_mode, node.egress)
    guarded = None if node.tunnel_packets_from_pods else node.tunnels
    return PacketPath(
        traffic_mode=node.traffic_mode.value,
        userspace_datapath=node.userspace_datapath,
        proxy=node.proxy,
        proxy_all=node.proxy_all,
        load_balancer_ips=proxy.proxy_load_balancer_ips is not False,
        skip_services=tuple(proxy.skip_services),
        service_proxy_name=proxy.service_proxy_name,
        node_port_addresses=tuple(proxy.node_port_addresses),
        dsr=node.dsr,
        multicast=node.multicast,
        dsr_by_default=proxy.default_load_balancer_mode == "dsr",
        node_hints=settings.gates.enabled("PreferSameTrafficDistribution"),
        node_policies=settings.gates.enabled("NodeNetworkPolicy"),
        exempt_ports=tuple(f"{port}/{name.upper()}" for name in exempt for port in sorted(exempt[name])),
        filters_masqueraded=True,
        tracks_shared_ips=True,
        guarded_tunnel_port=f"{guarded.port}/{guarded.protocol.upper()}" if guarded and guarded.port else "",
    )

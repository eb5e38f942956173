"""Antrea's own traffic, which Node policies never block (from upstream's network requirements).

Otherwise a drop-all rule would break the Pod network and cut the agent off from the controller, so the rule
could never be removed.
"""

from __future__ import annotations

from agent.config import AgentConfig
from agent.config.multicluster import WIREGUARD_PORT
from agent.net.model import TrafficMode, TunnelUse
from agent.net.tunnels import Tunnels
from agent.net.wellknown import GOSSIP_PORT as CLUSTER_PORT

CONTROLLER_PORT = 10349
HEALTH_PORT = 10256  # AntreaProxy's health check port, the same as kube-proxy's
IKE_PORTS = (500, 4500)


def exceptions(config: AgentConfig, mode: TrafficMode, egress: bool = False) -> tuple[str, ...]:
    """Return nftables matches for the exempt traffic, valid in both directions."""
    found = ["meta l4proto esp"] if config.encryption == "ipsec" else []
    if _has_tunnel(config, mode, egress) and config.tunnel_type == "gre":
        found.append("meta l4proto gre")
    ports = exempt_ports(config, mode, egress)
    found += [f"{protocol} dport {{ {', '.join(map(str, sorted(ports[protocol])))} }}" for protocol in ports]
    return tuple(found)


def exempt_ports(config: AgentConfig, mode: TrafficMode, egress: bool = False) -> dict[str, set[int]]:
    """Return the destination ports that always pass, by protocol. ``egress``: the Node runs Egress."""
    cluster = config.cluster_port or CLUSTER_PORT
    ports = {"tcp": {CONTROLLER_PORT, config.api_port, cluster}, "udp": {cluster}}
    address, _, port = config.controller_address.rpartition(":")
    if address and port.isdecimal():
        ports["tcp"].add(int(port))
    proxy = config.antrea_proxy
    if proxy.proxy_all and not proxy.disable_service_health_check_server:
        health = proxy.service_health_check_server_bind_address.rpartition(":")[2]
        ports["tcp"].add(int(health or HEALTH_PORT))
    if config.encryption == "wireguard":
        ports["udp"].add(config.wire_guard.port)
    if config.multicluster.has_gateway and config.multicluster.encrypted:
        ports["udp"].add(config.multicluster.wire_guard.port or WIREGUARD_PORT)
    if config.encryption == "ipsec":
        ports["udp"].update(IKE_PORTS)
    tunnels = Tunnels(config.tunnel_type, config.tunnel_port)
    if _has_tunnel(config, mode, egress) and tunnels.port:
        ports[tunnels.protocol].add(tunnels.port)
    return ports


def _has_tunnel(config: AgentConfig, mode: TrafficMode, egress: bool) -> bool:
    return mode.tunnel_use(egress=egress, multicluster=config.multicluster.has_gateway) is not TunnelUse.NONE

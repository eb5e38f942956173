"""What Antrea's own parts say to each other, and are asked. No policy that is applied to a node stops it
(upstream's documentation of what the host's firewall has to let through): otherwise a rule that drops
everything would take the network from the node's pods, and the agent from the controller, which alone can
take the rule back.
"""

from __future__ import annotations

from agent.config import AgentConfig
from agent.memberlist.client import PORT as CLUSTER_PORT
from agent.model import TrafficMode

CONTROLLER_PORT = 10349
HEALTH_PORT = 10256  # where load balancers ask for AntreaProxy; as kube-proxy's
IKE_PORTS = (500, 4500)
_TUNNEL_PORTS = {"geneve": ("udp", 6081), "vxlan": ("udp", 4789), "stt": ("tcp", 7471)}


def exceptions(config: AgentConfig, mode: TrafficMode) -> tuple[str, ...]:
    """Matches of nftables for packets in either direction."""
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
    found: list[str] = []
    if config.encryption == "ipsec":
        ports["udp"].update(IKE_PORTS)
        found.append("meta l4proto esp")
    if mode.tunnels:
        if config.tunnel_type in _TUNNEL_PORTS:
            protocol, usual = _TUNNEL_PORTS[config.tunnel_type]
            ports[protocol].add(config.tunnel_port or usual)
        else:
            found.append("meta l4proto gre")
    found += [f"{protocol} dport {{ {', '.join(map(str, sorted(ports[protocol])))} }}" for protocol in ports]
    return tuple(found)

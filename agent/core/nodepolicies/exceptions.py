"""Antrea's own traffic, which Node policies never block (from upstream's network requirements).

Otherwise a drop-all rule would break the Pod network and cut the agent off from the controller, so the rule
could never be removed.
"""

from __future__ import annotations

from contextlib import suppress
from ipaddress import ip_address
from urllib.parse import urlsplit

from agent.config import AgentConfig, Settings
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


def boot_exemptions(settings: Settings, api_url: str) -> dict[str, list[str]]:
    """Return nftables matches, by hook, for the traffic that passes the saved rules after a reboot.

    A booting Node has no established connections. It must get its addresses, and the agent must reach the
    Kubernetes API, before a controller can replace the rules.
    """
    own = exceptions(settings.config, settings.traffic_mode, settings.egress)
    incoming = [
        "meta nfproto ipv4 udp sport 67 udp dport 68",
        "ip6 daddr fe80::/10 udp dport 546",  # DHCPv6 servers may use any source port
        "icmpv6 type mld-listener-query",  # switches need MLD to deliver neighbor discovery
    ]
    outgoing = [
        "meta nfproto ipv4 udp sport 68 udp dport 67",
        "meta nfproto ipv6 udp sport 546 udp dport 547",
        "icmpv6 type { mld-listener-report, mld-listener-done, mld2-listener-report }",
    ]
    api = urlsplit(api_url)
    with suppress(ValueError):  # a host name
        address, port = ip_address(api.hostname or ""), api.port or (443 if api.scheme == "https" else 80)
        # The original destination, because kube-proxy has translated a ClusterIP before this hook.
        destination = f"{'ip' if address.version == 4 else 'ip6'} daddr {ip_address(address.packed)}"
        outgoing.append(f"meta l4proto tcp ct original {destination} ct original proto-dst {port}")
    return {"input": [*own, *incoming], "output": [*own, *outgoing]}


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

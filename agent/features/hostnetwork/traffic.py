"""Derive from the agent's configuration the traffic that must pass the host's firewall."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from ipaddress import ip_address

from agent.config import Settings
from agent.core.nodepolicies.exceptions import exempt_ports
from agent.core.nodes.objects import NodeFacts
from agent.host.firewall.allowed import Allowed, Port, covering_cidrs
from agent.host.firewall.verdicts import Packet
from agent.host.hostrules import underlay_device
from agent.host.tunnelrules import can_skip_conntrack
from agent.net.model import IPAddress, NodeConfig, TunnelUse
from agent.net.wellknown import GOSSIP_PORT


def allowed_traffic(settings: Settings, node: NodeConfig, peers: Sequence[NodeFacts] | None) -> Allowed:
    """Return the traffic to accept. ``peers`` is None until the Nodes are listed."""
    config, tunnels = settings.config, node.tunnels
    gossip = config.cluster_port or GOSSIP_PORT
    nodes_only = {("tcp", gossip), ("udp", gossip)}
    exempt = exempt_ports(config, node.traffic_mode, node.egress)
    ports = {(name, port) for name, some in exempt.items() for port in some}
    if tunnels:
        nodes_only.add((tunnels.protocol, tunnels.port))  # its packets can carry any source address
    if config.encryption == "ipsec":
        ports.add(("esp", 0))
    addresses = [ip for peer in peers or () for ip in (*peer.transport_ips, *peer.node_ips)]
    return Allowed(
        versions=tuple(sorted({ip.version for ip in (*node.gateway_ips, *node.transport_ips)})),
        devices=(node.gateway_name, underlay_device(node))
        if tunnels and node.userspace_datapath
        else (node.gateway_name,),
        ports=tuple(Port(*port, port in nodes_only) for port in sorted(ports | nodes_only)),
        nodes=None if peers is None else covering_cidrs(addresses),
        pings=settings.gates.enabled("NodeLatencyMonitor"),
    )


def untracked_packets(node: NodeConfig) -> Iterator[Packet]:
    """Yield a tunnel packet of each kind that can be exempt from connection tracking, from any source."""
    if node.tunnels and can_skip_conntrack(node):
        for ip in node.transport_ips:
            for hook in ("input", "output"):
                yield Packet(hook, ip_address(bytes(len(ip.packed))), "", "udp", node.tunnels.port)


def sample_packets(node: NodeConfig, peer: NodeFacts | None, pods: Iterable[IPAddress]) -> Iterator[Packet]:
    """Yield a packet of each kind that the Pod network cannot work without."""
    # With chaining, the gateway's addresses are not in the Pods' subnet.
    for ip in {ip.version: ip for ip in pods}.values() if node.traffic_mode.chained else node.gateway_ips:
        yield Packet("forward", ip, node.gateway_name)
    if peer is None or (tunnels := node.tunnels) is None or node.tunnel_use is TunnelUse.EGRESS:
        return
    hook, device, sources = "input", "", peer.transport_ips
    if node.userspace_datapath:  # it takes incoming packets before the firewall sees them
        hook, device, sources = "forward", underlay_device(node), node.transport_ips
    for ip in sources[:1]:
        yield Packet(hook, ip, device, tunnels.protocol, tunnels.port)

"""Choose the path to another Node's Pods for each traffic mode (Antrea v2.7).

Flows, routes and the tunnel's neighbor entries all use this choice.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable

from agent.net.model import IPAddress, IPNetwork, NodeConfig, RemoteNode, TrafficMode


class Path(enum.Enum):
    TUNNEL = "tunnel"
    NEIGHBOUR = "neighbour"  # the node routes to the peer's own address, which is in its subnet
    NETWORK = "network"  # the agent adds no route: routers, or another plugin, know the peer's pod CIDR


def path_to(node: NodeConfig, peer: RemoteNode, cidr: IPNetwork) -> Path:
    """Return the path from ``node`` to a Pod CIDR of ``peer``."""
    if peer.unmoved:
        return Path.NETWORK
    if node.traffic_mode is TrafficMode.ENCAP:
        return Path.TUNNEL
    if next_hop(node, peer, cidr) is not None:
        return Path.NEIGHBOUR
    return Path.TUNNEL if node.traffic_mode is TrafficMode.HYBRID else Path.NETWORK


def tunnels_egress_replies(node: NodeConfig) -> bool:
    """Return whether Egress replies use the tunnel to peers whose other traffic is routed."""
    return node.egress and node.traffic_mode is not TrafficMode.ENCAP


def keyed_families(node: NodeConfig) -> set[int]:
    """Return the IP families whose Egress IPs cannot be a tunnel's destination.

    The tunnel then ends at the Egress IP's Node (``ipsec_end``), and its key identifies the IP.
    """
    if node.ipsec:
        return {4, 6}
    return {6} if node.tunnel_needs_ipv4 and node.ipv6 else set()


def next_hop(node: NodeConfig, peer: RemoteNode, cidr: IPNetwork) -> IPAddress | None:
    """The peer's address of the CIDR's family, if it is in a subnet of this node."""
    for ip in peer.transport_ips:
        if ip.version == cidr.version and any(
            ip.version == subnet.version and ip in subnet for subnet in node.transport_subnets
        ):
            return ip
    return None


def ipsec_end(node: NodeConfig, addresses: Iterable[IPAddress]) -> IPAddress | None:
    """Return the peer address that IPsec and the kernel's GRE use for both families, preferring IPv4."""
    families = {ip.version for ip in node.transport_ips}
    return min((ip for ip in addresses if ip.version in families), key=lambda ip: ip.version, default=None)

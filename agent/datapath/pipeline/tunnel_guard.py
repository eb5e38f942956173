"""Drop the tunnel packets of Pods where they would bypass the rules of agent.host.hostrules.

- The userspace datapath decapsulates packets for the gateway's addresses before the host sees them.
- In bridging mode, the packets of pool Pods go straight to the physical network.

The multi-cluster check of a tunnel's sender is not enough, because NAT can give a Pod a Node's address.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator

from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, Builder
from agent.datapath.pipeline.fragments import match_destination_port
from agent.net.model import NodeConfig
from agent.net.tunnels import Tunnels
from apis.antrea.drops import DropReason

PRIORITY = HIGH + 100  # in L2ForwardingCalc, above all flows that choose a port
LINK_LOCAL = ipaddress.ip_network("fe80::/10")

_REQUEST = m.ct_state("-rpl+trk")  # a client can happen to use the tunnels' port as its own


def tunnel_guard_flows(build: Builder, node: NodeConfig) -> Iterator[Flow]:
    for match in dropped_requests(node):
        yield build.drop(DropReason.TUNNEL_GUARD, t.L2_FORWARDING_CALC, PRIORITY, *match)
    if node.userspace_datapath and node.tunnels and not node.tunnel_packets_from_pods:
        # No Node sends to these addresses, so the packets can be recognized after decapsulation.
        own = () if node.traffic_mode.chained else node.gateway_ips
        for network in (*map(ipaddress.ip_network, own), *([LINK_LOCAL] if node.ipv6 else [])):
            field = f.TUN_DST if network.version == 4 else f.TUN_IPV6_DST
            destination = m.masked(field, int(network.network_address), int(network.netmask))
            yield build.drop(
                DropReason.TUNNEL_GUARD, t.ROOT_CLASSIFIER, HIGH, m.in_port(node.tunnel_ofport), destination
            )


def dropped_requests(node: NodeConfig) -> Iterator[tuple[bytes, ...]]:
    """Yield the matches of the packets that L2ForwardingCalc drops. It sees them after a Service's NAT."""
    if (tunnels := node.tunnels) is None or node.tunnel_packets_from_pods:
        return
    if node.userspace_datapath and node.traffic_mode.chained:  # the gateway has the Node's addresses
        for ip in node.gateway_ips:
            yield _REQUEST, m.nw_dst(ip), _tunnel_match(tunnels, ip.version)
    if node.uplink_ofport:
        leaving = (_REQUEST, r.PKT_DESTINATION.match(r.TO_UPLINK))
        yield *leaving, _tunnel_match(tunnels, 4)
        if node.userspace_datapath and tunnels.protocol == "udp":
            yield *leaving, m.protocol(f.PROTO_UDP), match_destination_port(4, tunnels.port, 0xFFFF)


def _tunnel_match(tunnels: Tunnels, version: int) -> bytes:
    protocol = tunnels.protocol_number
    if tunnels.port:
        return m.tp_dst(protocol, tunnels.port, version=version)
    return m.protocol(protocol, version)

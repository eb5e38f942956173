"""Build probes, and the flows that send, reflect and receive them. README.md shows their path."""

from __future__ import annotations

import struct
from collections.abc import Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.packetins import CONTROLLER_ID, Category
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, Builder
from agent.datapath.pipeline.pod_connectivity import ConnectivityFlows
from agent.net.frame import frame
from agent.net.model import IPAddress, NodeConfig
from agent.net.traffic import tunnels_egress_replies
from agent.net.wellknown import PROBE_IP, PROBE_NEXT_HOP, PROBE_PORT, PROBE_REPLY_PORT

MAC = "aa:bb:cc:dd:ee:f4"  # the destination in a tunnel, which no Pod can choose
NONCE_SIZE = 24  # the whole payload; Ethernet would pad a shorter frame
TO_AGENT = a.controller(CONTROLLER_ID, bytes((Category.NODE_PROBE,)))

_PRIORITY = HIGH + 300  # above the flows of all other features
_MAC = bytes.fromhex(MAC.replace(":", ""))
_UDP = struct.pack("!HHHH", PROBE_REPLY_PORT, PROBE_PORT, 8 + NONCE_SIZE, 0)
_ADDRESSES = {4: (f.IPV4_SRC, f.IPV4_DST), 6: (f.IPV6_SRC, f.IPV6_DST)}
_BACK_THROUGH_TUNNEL = (
    a.move(f.TUN_SRC, f.TUN_DST),  # the addresses of the unused family are zero
    a.move(f.TUN_IPV6_SRC, f.TUN_IPV6_DST),
    a.set_field(f.UDP_DST, PROBE_REPLY_PORT),
    a.output(a.IN_PORT),
)


def probe(source: IPAddress, destination: IPAddress, nonce: bytes) -> bytes:
    """Return the frame of a probe from a gateway address."""
    return frame(_MAC, _MAC, source.packed, destination.packed, f.PROTO_UDP, _UDP + nonce, 64)


def routing_actions(layout: t.Layout) -> bytes:
    """Return the actions that send a probe along the route of Pod traffic."""
    return r.PKT_SOURCE.load(r.FROM_PROBE) + a.resubmit(layout.number(t.L3_FORWARDING))


def tunnel_actions(node: NodeConfig, end: IPAddress) -> bytes:
    """Return the actions that send a probe for PROBE_IP through the tunnel to ``end``."""
    field = f.TUN_DST if end.version == 4 else f.TUN_IPV6_DST
    return a.set_address(field, end) + a.output(node.tunnel_ofport)


def probe_flows(build: Builder, node: NodeConfig) -> Iterator[Flow]:
    """Yield the flows, which depend on no other Node. Probes skip conntrack and all policy tables."""
    for gateway in node.gateway_ips:
        own = (m.ip(gateway.version), r.PKT_SOURCE.match(r.FROM_PROBE))
        tunneled = r.PKT_SOURCE.match(r.FROM_TUNNEL), m.dl_dst(MAC)
        reflect = _reflect(build, gateway)
        if tunnels_egress_replies(node):
            yield from _receive(build, PROBE_IP[gateway.version], _BACK_THROUGH_TUNNEL, *tunneled)
        if node.traffic_mode.tunnels:
            yield from _receive(build, gateway, reflect, *tunneled)
            yield build.flow(
                t.L3_DEC_TTL, _PRIORITY, *own, r.PKT_DESTINATION.match(r.TO_TUNNEL),
                do=(a.set_mac(f.ETH_DST, MAC), a.output(node.tunnel_ofport)),
            )  # fmt: skip
        if node.traffic_mode.routes:
            routed = r.PKT_SOURCE.match(r.FROM_GATEWAY), m.dl_dst(r.VIRTUAL_MAC)
            yield from _receive(build, gateway, reflect, *routed)
            source, stand_in = _ADDRESSES[gateway.version][0], PROBE_IP[gateway.version]
            yield build.flow(
                t.L3_DEC_TTL, _PRIORITY, *own, r.PKT_DESTINATION.match(r.TO_GATEWAY),
                do=(a.set_address(source, stand_in), a.output(node.gateway_ofport)),
            )  # fmt: skip
            if (next_hop := PROBE_NEXT_HOP[gateway.version]).version == 4:
                yield ConnectivityFlows(build, node).arp_reply(next_hop)


def _reflect(build: Builder, gateway: IPAddress) -> tuple[bytes, ...]:
    source, destination = _ADDRESSES[gateway.version]
    return (
        a.set_field(f.IN_PORT_16, a.LOCAL & 0xFFFF),  # OVS does not output to the input port
        a.set_mac(f.ETH_SRC, MAC),
        a.set_mac(f.ETH_DST, MAC),
        a.move(source, destination),
        a.set_address(source, gateway),
        a.set_field(f.UDP_SRC, PROBE_PORT),
        a.set_field(f.UDP_DST, PROBE_REPLY_PORT),
        r.REWRITE_MAC.load(0),  # so that no route leads to a local Pod
        routing_actions(build.layout),
    )


def _receive(build: Builder, ip: IPAddress, reflect: tuple[bytes, ...], *arrival: bytes) -> Iterator[Flow]:
    """Yield the flows for requests and replies. ``arrival`` has a MAC address, so that OVS need not look at
    the addresses and ports of other packets.
    """
    table = build.layout.first(t.Stage.CONNTRACK_STATE)
    for port, actions in ((PROBE_PORT, reflect), (PROBE_REPLY_PORT, (TO_AGENT,))):
        match = (*arrival, m.nw_dst(ip), m.tp_dst(f.PROTO_UDP, port, version=ip.version))
        yield build.flow(table, _PRIORITY, *match, do=actions)

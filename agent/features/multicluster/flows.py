"""Flows for traffic between clusters. README.md shows the path through the tables."""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address, IPv4Network

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.packetins import CONTROLLER_ID, Category
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, MISS, NO_DROP, NORMAL, Builder
from agent.datapath.pipeline.packet_in_flows import GATEWAY_PROBE_METER
from agent.features.multicluster.model import Peer, Topology
from agent.net.model import IPAddress, NodeConfig
from apis.antrea.drops import DropReason
from apis.multicluster.identities import UNKNOWN_ID

PROBE_MAC, PROBE_REPLY_MAC = "aa:bb:cc:dd:ee:f1", "aa:bb:cc:dd:ee:f2"
ITSELF = IPv4Address(0)  # the destination of a probe that only asks whether the gateway is alive
SLOTS = 8  # traffic is divided among gateways by the last three bits of an address

_IP = m.ip(4)
_NEW = m.ct_state("+new+trk")
_TO_CLUSTER = m.dl_dst(r.MULTICLUSTER_MAC)
_TO_TUNNEL = r.PKT_DESTINATION.match(r.TO_TUNNEL)
_REFLECT = (a.move(f.TUN_SRC, f.TUN_DST), a.set_mac(f.ETH_DST, PROBE_REPLY_MAC), a.output(a.IN_PORT))


def _sender(ip: IPAddress) -> bytes:
    return m.exact(f.TUN_SRC if ip.version == 4 else f.TUN_IPV6_SRC, int(ip))


class GatewayFlows:
    """Builds the flows, without side effects."""

    def __init__(self, build: Builder, node: NodeConfig) -> None:
        self._build = build
        self._flow = build.flow
        self._node = node
        self._tunnel = m.in_port(node.tunnel_ofport)
        self._to_tunnel_port = (r.TARGET_PORT.load(node.tunnel_ofport), r.OUTPUT.load(r.TO_PORT))
        self._to_conntrack = self._resubmit(t.UN_SNAT)
        self._forward = (a.dec_ttl(), *self._to_tunnel_port, self._resubmit(t.OUTPUT))
        meter = a.meter(GATEWAY_PROBE_METER) if node.meters else b""
        self._to_agent = (meter, a.controller(CONTROLLER_ID, bytes((Category.GATEWAY_PROBE,))))
        source = a.move(f.REG[0], f.CT_MARK, (r.PKT_SOURCE.first, r.PKT_SOURCE.last))
        self._mark_for_snat = a.ct(
            r.ZONE[4], table=build.layout.number(t.SNAT), commit=True, execute=r.SNAT_MARK.load(1) + source
        )

    def _resubmit(self, table: t.Table) -> bytes:
        return a.resubmit(self._build.layout.number(table))

    def _tunnel_to(self, ip: IPv4Address, mac: str = r.MULTICLUSTER_MAC) -> tuple[bytes, ...]:
        return (
            a.set_mac(f.ETH_SRC, self._node.gateway_mac),
            a.set_mac(f.ETH_DST, mac),
            a.set_address(f.TUN_DST, ip),
            r.PKT_DESTINATION.load(r.TO_TUNNEL),
            r.CROSS_CLUSTER.load(1),
        )

    # Every Node.

    def static(self) -> Iterator[Flow]:
        """Yield the flows that drop tunnel packets of unknown senders, and those that all peers share."""
        flow = self._flow
        marks = (r.PKT_SOURCE.load(r.FROM_TUNNEL), r.REWRITE_MAC.load(1))
        # The agent injects some packets at the tunnel port; they have no sender.
        received = (self._tunnel, r.REJECTION.match(0), r.OPENING.match(0))
        yield flow(t.CLASSIFIER, HIGH, *received, do=marks, goto=t.TUNNEL_SENDER)
        yield self._build.drop(DropReason.UNKNOWN_SENDER, t.TUNNEL_SENDER, MISS)
        yield flow(t.FROM_NODE, MISS, do=(self._to_conntrack,))
        yield self._build.drop(DropReason.UNREACHABLE_CLUSTER, t.FROM_NODE, LOW, _TO_CLUSTER)
        yield flow(t.FROM_NODE, LOW, m.dl_dst(PROBE_MAC), do=(NO_DROP,))
        yield flow(t.FROM_NODE, LOW, m.dl_dst(PROBE_REPLY_MAC), do=self._to_agent)
        yield flow(
            t.L2_FORWARDING_CALC, NORMAL, _TO_CLUSTER, _TO_TUNNEL,
            do=self._to_tunnel_port, goto=self._build.next(t.L2_FORWARDING_CALC),
        )  # fmt: skip
        # Peers accept only Pod ranges, so other clients of a Service get the address of antrea-gw0.
        external = (_IP, _NEW, r.CROSS_CLUSTER.match(1), r.FROM_EXTERNAL.match(1))
        yield flow(t.SNAT_MARK, HIGH, *external, do=(self._mark_for_snat,))

    def known_node(self, ip: IPAddress) -> Iterator[Flow]:
        yield self._flow(t.TUNNEL_SENDER, NORMAL, _sender(ip), goto=t.FROM_NODE)

    def guard(self, ranges: Sequence[IPv4Network]) -> Iterator[Flow]:
        """Yield drop flows that rank below a peer's routes, and above those of Egress and the uplink."""
        for network in ranges:
            yield self._build.drop(
                DropReason.UNREACHABLE_CLUSTER, t.L3_FORWARDING, NORMAL - 1, m.nw_dst(network)
            )

    def peer(self, topology: Topology, peer: Peer) -> Iterator[Flow]:
        """Yield the routes to a peer and, on a gateway, the flows that accept its packets."""
        flow, served = self._flow, topology.serves(peer)
        if not topology.reaches(peer):
            return
        remote = peer.gateways[0].tunnel_ip
        route = self._tunnel_to(remote if served else topology.gateways[0].internal_ip)
        route += (self._resubmit(t.LABEL_IDENTITY),)
        if peer.direct:
            route += (self._resubmit(t.GATEWAY_CHOICE),)
        else:
            for response in (m.ct_state("+rpl+trk"), r.REJECTION.match(1)):
                yield flow(t.L3_FORWARDING, NORMAL, m.nw_dst(remote), response, do=route, goto=t.L3_DEC_TTL)
            if served:
                route += (r.TO_TRANSLATED.load(1),)
                yield flow(t.FROM_NODE, NORMAL, _TO_CLUSTER, m.nw_dst(remote), do=(self._to_conntrack,))
        transit = (*route, *self._forward) if peer.direct else (self._to_conntrack,)
        for network in peer.ranges:
            yield flow(t.L3_FORWARDING, NORMAL, m.nw_dst(network), do=route, goto=t.L3_DEC_TTL)
            if served:
                yield flow(t.FROM_NODE, NORMAL, _TO_CLUSTER, m.nw_dst(network), do=transit)
        if served:
            yield from self._accept(peer)

    def choice(self, default: IPv4Address, usable: Sequence[IPv4Address], by: f.Field) -> Iterator[Flow]:
        """Spread the packets that are routed to ``default`` over ``usable``, by their address in ``by``.

        A select group would cost a recirculation, of which the userspace datapath allows too few.
        """
        offset = zlib.crc32(self._node.name.encode())
        for slot in range(SLOTS):
            match = (_IP, m.exact(f.TUN_DST, int(default)), m.masked(by, slot, SLOTS - 1))
            chosen = usable[(slot + offset) % len(usable)]
            yield self._flow(t.GATEWAY_CHOICE, NORMAL, *match, do=(a.set_address(f.TUN_DST, chosen),))

    # Gateway Nodes.

    def gateway(self) -> Iterator[Flow]:
        """Yield the flows that forward a peer's packets to this cluster's Pods, and to nothing else."""
        flow, direct = self._flow, r.FROM_TRANSLATED.match(0)
        # Policies treat identity 0 as local traffic. GRE keys have more bits than an identity.
        unknown = (a.set_field(f.TUN_ID, UNKNOWN_ID),)
        yield flow(t.PEER_IDENTITY, NORMAL, m.masked(f.TUN_ID, 0, UNKNOWN_ID), do=unknown)
        yield self.probe_responder(ITSELF, answer=True)
        yield flow(t.FROM_PEER, NORMAL, _IP, direct, _TO_TUNNEL, do=self._forward)
        yield flow(t.FROM_PEER, NORMAL, direct, r.TO_LOCAL_POD.match(1), do=(self._to_conntrack,))
        yield self._build.drop(DropReason.NO_DESTINATION, t.FROM_PEER, MISS)
        last_hop = _IP, m.exact(f.IP_TTL, 1)  # forwarded packets skip L3DecTTL
        for table, *match in (t.FROM_PEER, direct, _TO_TUNNEL), (t.FROM_NODE, _TO_CLUSTER):
            yield self._build.drop(DropReason.TTL_EXPIRED, table, NORMAL + 1, *last_hop, *match)
        # OVS does not output to the input port. Hiding it keeps other features' Output flows effective.
        again = (a.set_field(f.IN_PORT_16, a.LOCAL & 0xFFFF), self._resubmit(t.OUTPUT))
        transit = (self._tunnel, r.CROSS_CLUSTER.match(1), r.OUTPUT.match(r.TO_PORT))
        yield flow(t.OUTPUT, HIGH + 200, *transit, do=again)

    def translation(self, address: IPv4Address) -> Iterator[Flow]:
        """Yield the elected gateway's flows for translated peers. ``address`` is the source after NAT."""
        flow, number, zone = self._flow, self._build.layout.number, r.SNAT_ZONE[4]
        outbound, inbound = (_IP, _NEW, r.TO_TRANSLATED.match(1)), r.FROM_TRANSLATED.match(1)
        snat = a.ct(
            zone, table=number(t.L2_FORWARDING_CALC), commit=True, nat=a.nat(source=str(address)),
            execute=r.SNAT_MARK.load(1),
        )  # fmt: skip
        reverse = a.ct(zone, table=number(t.CONNTRACK_ZONE), nat=a.nat())
        yield flow(t.SNAT_MARK, HIGH, *outbound, do=(self._mark_for_snat,))
        yield flow(t.SNAT, HIGH, *outbound, do=(snat,))
        yield flow(t.UN_SNAT, NORMAL, inbound, m.nw_dst(address), do=(reverse,))
        locate = (self._resubmit(t.POD_LOCATION),)
        yield flow(t.L3_FORWARDING, HIGH - 1, inbound, r.TO_LOCAL_POD.match(0), do=locate, goto=t.FROM_PEER)
        for located, table in ((_TO_TUNNEL, t.L3_DEC_TTL), (r.TO_LOCAL_POD.match(1), t.L3_FORWARDING)):
            yield flow(t.FROM_PEER, NORMAL, inbound, located, do=(self._resubmit(table),))

    def _accept(self, peer: Peer) -> Iterator[Flow]:
        flow = self._flow
        for gateway in peer.gateways:
            sender = _sender(gateway.tunnel_ip)
            yield flow(t.TUNNEL_SENDER, NORMAL, sender, m.dl_dst(PROBE_MAC), do=_REFLECT)
            yield flow(t.TUNNEL_SENDER, NORMAL, sender, m.dl_dst(PROBE_REPLY_MAC), do=self._to_agent)
            if peer.direct:
                sources = peer.ranges
                accept = (self._resubmit(t.POD_LOCATION), self._resubmit(t.FROM_PEER))
            else:
                sources = (*peer.ranges, IPv4Network(gateway.tunnel_ip))
                accept = (r.FROM_TRANSLATED.load(1), self._to_conntrack)
            for source in sources:
                yield flow(
                    t.TUNNEL_SENDER,
                    NORMAL,
                    sender,
                    _TO_CLUSTER,
                    m.nw_src(source),
                    do=(self._resubmit(t.PEER_IDENTITY), *accept),
                )

    def location(self, pods: IPv4Network, node: IPv4Address | None) -> Iterator[Flow]:
        """Yield the flow that finds the Node of these Pods; None means this Node.

        The packets are tunneled in every traffic mode, because the network has no route for their replies.
        """
        do = (r.TO_LOCAL_POD.load(1),) if node is None else self._tunnel_to(node, r.VIRTUAL_MAC)
        yield self._flow(t.POD_LOCATION, NORMAL + pods.prefixlen, m.nw_dst(pods), do=do)

    def probe_responder(self, subject: IPv4Address, *, answer: bool) -> Flow:
        """Return the flow for local Nodes' probes about this gateway, or about a peer's first gateway."""
        match = (m.dl_dst(PROBE_MAC), m.nw_dst(subject))
        return self._flow(t.FROM_NODE, NORMAL, *match, do=_REFLECT if answer else (NO_DROP,))

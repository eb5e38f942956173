"""Build the multicast pipeline's flows (see README.md), and send IGMP packets through the bridge."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from ipaddress import IPv4Address, IPv4Network

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.messages import packet_out
from agent.datapath.openflow.packetins import CONTROLLER_ID, Category, label
from agent.datapath.pipeline import cookies
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, MISS, NO_DROP, NORMAL
from agent.datapath.pipeline.client import Flow, FlowProgrammer, Meter
from agent.datapath.pipeline.namespace_meters import IGMP_METERS
from agent.net.model import IPAddress, IPNetwork, PodInterface

GROUPS = IPv4Network("224.0.0.0/4")
IGMP_RATE, IGMP_BURST = 200, 4000  # messages from one Pod
MAX_NODES = 1000  # tunnel destinations that fit in one flow

_ENTRY = 300  # above the flows of all other features in the same tables
_MULTICAST, _IGMP = m.nw_dst(GROUPS), m.protocol(f.PROTO_IGMP)
_FROM_TUNNEL, _FROM_GATEWAY = r.PKT_SOURCE.match(r.FROM_TUNNEL), r.PKT_SOURCE.match(r.FROM_GATEWAY)


def igmp_meter(pod: PodInterface) -> Meter:
    return Meter(IGMP_METERS[pod.ofport], IGMP_RATE, IGMP_BURST)


class MulticastFlows:
    def __init__(self, programmer: FlowProgrammer) -> None:
        self._programmer = programmer
        self._node = programmer.node
        build = programmer.builder(cookies.Category.MULTICAST)
        self._flow, self._deliver = build.flow, build.deliver
        self._entry = programmer.layout.first(t.Stage.CONNTRACK_STATE)

    def static(self) -> Iterator[Flow]:
        flow, local = self._flow, (r.FROM_LOCAL.load(1),)
        # Only data from local Pods passes through conntrack and the egress policies.
        for match in (_IGMP, _FROM_TUNNEL, _FROM_GATEWAY):
            yield flow(self._entry, _ENTRY, _MULTICAST, match, goto=t.MULTICAST_ROUTING)
        yield flow(t.L3_FORWARDING, _ENTRY, _MULTICAST, do=local, goto=t.MULTICAST_EGRESS_POD_METRIC)
        for ip in self._node.transport_ips:
            if ip.version == 4:  # a sender in this Node's host network
                own = (_MULTICAST, _FROM_GATEWAY, m.nw_src(ip))
                yield flow(self._entry, _ENTRY + 1, *own, do=local, goto=t.MULTICAST_ROUTING)
        to_agent = a.controller(CONTROLLER_ID, bytes((Category.IGMP,)))
        yield flow(t.MULTICAST_ROUTING, HIGH + 1, _IGMP, _FROM_TUNNEL, do=(to_agent,))
        yield flow(t.MULTICAST_ROUTING, HIGH, _IGMP, do=(NO_DROP,))
        yield flow(t.MULTICAST_ROUTING, MISS, goto=t.MULTICAST_OUTPUT)

    def pod(self, pod: PodInterface) -> Iterator[Flow]:
        flow, sender, receiver = self._flow, m.in_port(pod.ofport), r.TARGET_PORT.match(pod.ofport)
        meter = (a.meter(igmp_meter(pod).number),) if self._node.meters else ()
        to_agent = a.controller(CONTROLLER_ID, label(Category.IGMP, pod.namespace))
        yield flow(t.MULTICAST_ROUTING, HIGH + 1, _IGMP, sender, do=(*meter, to_agent))
        # The sender's own copy is not counted as inbound.
        yield flow(t.MULTICAST_INGRESS_POD_METRIC, HIGH, sender, receiver, do=(NO_DROP,))
        yield from self.counters(pod)

    def counters(self, pod: PodInterface) -> tuple[Flow, Flow]:
        """Return the flows that count a Pod's inbound and outbound packets."""
        sender, receiver = m.in_port(pod.ofport), r.TARGET_PORT.match(pod.ofport)
        to_host: tuple[bytes, ...] = (a.output(self._node.gateway_ofport),)
        if pod.subnet and self._node.uplink_ofport:  # the host forwards only for its Pod CIDR
            to_host += (a.output(self._node.uplink_ofport),)
        return (
            self._flow(t.MULTICAST_INGRESS_POD_METRIC, NORMAL, receiver, do=(self._deliver(pod.ofport),)),
            self._flow(t.MULTICAST_EGRESS_POD_METRIC, NORMAL, sender, do=to_host, goto=t.MULTICAST_ROUTING),
        )

    def peer(self, sources: Iterable[IPAddress | IPNetwork]) -> Iterator[Flow]:
        """Drop a peer's packets that arrive through the network, because the tunnel also delivers them."""
        for source in sources:
            if source.version == 4:
                yield self._flow(
                    t.MULTICAST_ROUTING, NORMAL + 1, _FROM_GATEWAY, m.nw_src(source), do=(NO_DROP,)
                )

    def group(self, group: int, ports: Collection[int], peers: Collection[int]) -> Iterator[Flow]:
        """Copy a group's packets to local ports and peers. Group 0 covers groups without their own flow."""
        destination = m.nw_dst(IPv4Address(group)) if group else _MULTICAST
        if peers:
            yield self._flow(
                t.MULTICAST_ROUTING, NORMAL if group else LOW, destination, r.FROM_LOCAL.match(1),
                do=(self._to_peers(sorted(peers)[:MAX_NODES]),), goto=t.MULTICAST_OUTPUT,
            )  # fmt: skip
        if ports:
            deliver = a.resubmit(self._programmer.layout.number(t.MULTICAST_INGRESS_POD_METRIC))
            copies = tuple(r.TARGET_PORT.load(port) + deliver for port in sorted(ports))
            yield self._flow(t.MULTICAST_OUTPUT, NORMAL, destination, do=copies)

    def _to_peers(self, peers: Iterable[int]) -> bytes:
        output = a.output(self._node.tunnel_ofport)
        return b"".join(a.set_field(f.TUN_DST, peer) + output for peer in peers)

    def send(self, frame: bytes, actions: bytes) -> None:
        """Send a packet-out. It is lost if OVS is disconnected."""
        self._programmer.send(lambda xid: packet_out(xid, frame, actions, m.in_port(a.CONTROLLER)))

    def send_to_peers(self, frame: bytes, peers: list[int]) -> None:
        for start in range(0, len(peers), 100):  # the kernel limits the size of a packet's actions
            self.send(frame, self._to_peers(peers[start : start + 100]))

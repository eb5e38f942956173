"""Flows that copy traced packets to the agent (Antrea v2.7, feature Traceflow).

    injected ─────────────────────▶ carries the tag ─┬▶ its Service has no endpoint ▶ agent
    live: the first of a connection ▶ gets the tag ──┤▶ a rule or flow drops it ────▶ agent
                                                     │▶ no Kubernetes rule allows it ▶ agent, and continues
                                                     └▶ leaves by a port ───────────▶ agent
                                                            │ tunnel: keeps the tag for the next Node

An injected packet is dropped just before its destination Pod; live traffic continues untagged. Only the copy
is metered, so rate limiting never drops real traffic.

The agent knows which Pods are isolated, so one flow reports all packets that no rule allows, whereas upstream
copies each isolation flow. Policies can therefore change during a trace.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.packetins import CONTROLLER_ID, Category
from agent.datapath.pipeline import cookies, tunnel_guard
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, MISS, NO_DROP, NORMAL, Builder
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.packet_in_flows import REJECT_NO_ENDPOINT, STORE_DENIED, TRACEFLOW_METER
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.datapath.pipeline.tables import Stage
from agent.features.traceflow.model import LiveTrafficFilter, Trace, TracedPacket
from agent.net.model import NodeConfig, TrafficMode
from apis.antrea.drops import DropReason
from apis.antrea.traceflows import TAGS

_RESERVED = "traceflow/reserved"
# The drops that the table Dropped reports. The other reasons have their own flows here, or can apply before
# SpoofGuard has cleared a tag that a Pod has set.
_REPORTED = (
    DropReason.POLICIES_UNKNOWN, DropReason.POD_DELETED, DropReason.SOURCE_RANGE, DropReason.STRICT_EGRESS,
    DropReason.EGRESS_NOT_READY, DropReason.INVALID_STATE, DropReason.TTL_EXPIRED, DropReason.NO_DESTINATION,
    DropReason.UNKNOWN_NODE, DropReason.UNREACHABLE_CLUSTER, DropReason.TRAFFIC_CONTROL,
)  # fmt: skip


class TraceflowFlows:
    """Declares the flows of traces; ``programmer.commit()`` installs them."""

    def __init__(self, programmer: FlowProgrammer, node: NodeConfig) -> None:
        self._programmer = programmer
        self._flows = TraceFlows(programmer.builder(cookies.Category.TRACEFLOW), node)
        self.services = self._flows.services
        self._users: dict[int, object] = {}  # by tag

    def install(self, user: object, trace: Trace) -> None:
        """Declare a trace's flows, replacing any for the same DSCP tag. ``user`` becomes their owner."""
        self._users[trace.tag] = user
        self._programmer.set_flows(_owner(trace.tag), list(self._flows.trace(trace)))

    def reserve(self, tags: Collection[int]) -> None:
        """Clear these DSCP values in packets that Pods send. Replaces the tags of the previous call."""
        if tags:
            self._programmer.set_flows(_RESERVED, [flow for tag in tags for flow in self._flows.untag(tag)])
        else:
            self._programmer.remove_owner(_RESERVED)

    def uninstall(self, user: object, tag: int) -> None:
        """Remove the flows for a DSCP tag, unless another trace has taken over the tag from ``user``."""
        if self._users.get(tag) is user:
            del self._users[tag]
            self._programmer.remove_owner(_owner(tag))


def _owner(tag: int) -> str:
    return f"traceflow/{tag}"


class TraceFlows:
    """Builds Traceflow flows, without side effects."""

    def __init__(self, build: Builder, node: NodeConfig) -> None:
        self._build = build
        self._node = node
        self._families = families(build.layout)
        up = a.controller(CONTROLLER_ID, bytes((Category.TRACEFLOW,)))
        self._copy = a.clone((a.meter(TRACEFLOW_METER) if node.meters else b"") + up)

    @property
    def services(self) -> bool:
        """Whether the pipeline balances Services (AntreaProxy)."""
        return t.DNAT not in self._build.layout

    def trace(self, trace: Trace) -> Iterator[Flow]:
        if trace.catch is not None:
            yield from self._caught(trace.catch, trace.tag)
        for version in self._families:
            tagged = (m.ip(version), m.ip_dscp(trace.tag))
            if not trace.live:
                yield from self._as_a_first_packet(*tagged)
                if self._node.flow_export:
                    yield from self._not_exported(version, *tagged)
            yield from self._denied(*tagged)
            for reason in _REPORTED:
                dropped = r.DROP_REASON.match(reason.code)
                yield self._build.flow(t.DROPPED, HIGH, *tagged, dropped, do=(self._copy,))
            if t.EGRESS_MARK in self._build.layout:
                no_address = r.EGRESS_STEP.match(r.TO_DROP)
                yield self._build.flow(t.EGRESS_MARK, NORMAL + 3, *tagged, no_address, do=(self._copy,))
            if self.services:
                yield self._unanswered(trace, *tagged)
            yield from self._leaving(trace, version, *tagged)
        yield from self._tunnel_packets(trace)

    def untag(self, tag: int) -> Iterator[Flow]:
        """Build flows that clear this DSCP tag in Pods' own packets, so they are not treated as traced.

        They could otherwise be captured, dropped or left unlogged. Injected packets keep the tag: they have
        the L7_BEHIND register bit set, which a packet from a Pod's port never has.
        """
        clear = (a.set_field(f.IP_DSCP, 0), a.resubmit(self._build.layout.number(t.SPOOF_GUARD)))
        from_pod = (r.PKT_SOURCE.match(r.FROM_POD), r.L7_BEHIND.match(0))
        for version in self._families:
            yield self._build.flow(
                t.SPOOF_GUARD, HIGH + 100, m.ip(version), m.ip_dscp(tag), *from_pod, do=clear
            )

    def _as_a_first_packet(self, *tagged: bytes) -> Iterator[Flow]:
        """Yield flows that treat an injected packet as a new connection, regardless of conntrack, and drop
        echo replies, which copy the tag.
        """
        yield self._build.flow(t.CONNTRACK_STATE, LOW + 1, *tagged, goto=Stage.PRE_ROUTING)
        yield self._build.flow(t.CONNTRACK_STATE, LOW + 2, *tagged, m.ct_state("+rpl+trk"), do=(NO_DROP,))

    def _not_exported(self, version: int, *tagged: bytes) -> Iterator[Flow]:
        """Return flows that keep injected packets out of flow export by overriding its flows."""
        flow, output = self._build.flow, self._build.layout.number(t.OUTPUT)
        source = a.move(f.REG[0], f.CT_MARK, (r.PKT_SOURCE.first, r.PKT_SOURCE.last))
        commit = self._build.commit(version, t.OUTPUT, source)
        new = (m.ct_state("+new+trk"), r.SNAT_MARK.match(0))
        yield flow(t.CONNTRACK_COMMIT, NORMAL + 3, *tagged, *new, do=(commit,))
        denied = (r.OUTPUT.match(r.TO_CONTROLLER), STORE_DENIED.match(1))
        yield flow(t.OUTPUT, HIGH + 70, *tagged, *denied, do=(STORE_DENIED.load(0), a.resubmit(output)))

    def _caught(self, catch: LiveTrafficFilter, tag: int) -> Iterator[Flow]:
        """Yield flows that tag the first packet of matching live connections from or to the Pod.

        Overlapping traces each get their own packet: their priorities differ, and an existing tag is kept.
        """
        flow, mark, place = self._build.flow, a.set_field(f.IP_DSCP, tag), TAGS.index(tag)
        for packet in catch.packets:
            if packet.version not in self._families:
                continue
            looks = (m.ct_state("+new+trk"), *_header_matches(packet))
            if self.services and self._node.userspace_datapath:
                # Skip retransmissions that conntrack has already DNATed (see service_nat).
                looks = (*looks, r.SERVICE_MARK.match(0))
            if not catch.received:
                port = m.in_port(catch.pod.ofport)
                yield flow(t.CONNTRACK_STATE, LOW - place, port, *looks, do=(mark,), goto=Stage.PRE_ROUTING)
                continue
            to_pod = (r.TARGET_PORT.load(catch.pod.ofport), r.OUTPUT.load(r.TO_PORT))
            to_mac, goto = m.dl_dst(catch.pod.mac), self._build.next(t.L2_FORWARDING_CALC)
            yield flow(t.L2_FORWARDING_CALC, HIGH + place, to_mac, *looks, do=(*to_pod, mark), goto=goto)
            for other in TAGS:
                if other != tag:
                    its = (m.ip(packet.version), m.ip_dscp(other))
                    yield flow(t.L2_FORWARDING_CALC, HIGH + len(TAGS), to_mac, *its, do=to_pod, goto=goto)

    def _denied(self, *tagged: bytes) -> Iterator[Flow]:
        """Yield flows that report packets which a rule denies or no Kubernetes rule allows. The agent ignores
        the latter unless the Pod is isolated.
        """
        for tables in TABLES.values():
            yield self._build.flow(tables.metric, NORMAL + 2, *tagged, r.DENIED.match(1), do=(self._copy,))
        yield self._build.flow(
            t.EGRESS_RULE, MISS + 1, *tagged, r.PKT_SOURCE.match(r.FROM_POD),
            do=(self._copy,), goto=t.EGRESS_DEFAULT_RULE,
        )  # fmt: skip
        yield self._build.flow(
            t.INGRESS_RULE, MISS + 1, *tagged, do=(self._copy,), goto=t.INGRESS_DEFAULT_RULE
        )

    def _tunnel_packets(self, trace: Trace) -> Iterator[Flow]:
        """Yield flows that report a Pod's tunnel packets, which the bridge or the host drops."""
        node, flow, tagged = self._node, self._build.flow, m.ip_dscp(trace.tag)
        if (tunnels := node.tunnels) is None or node.tunnel_packets_from_pods:
            return
        for match in tunnel_guard.dropped_requests(node):
            yield flow(t.L2_FORWARDING_CALC, tunnel_guard.PRIORITY + 1, *match, tagged, do=(self._copy,))
        if not trace.dropped_only:  # ``_leaving`` reports those for the host
            return
        to_host = [r.OUTPUT.match(r.TO_PORT), r.TARGET_PORT.match(node.gateway_ofport)]
        if trace.by_host:  # kube-proxy can still change the destination
            to_host += m.ct_state("+trk"), r.SERVICE_MARK.match(1)
        onward = (self._copy, a.set_field(f.IP_DSCP, 0), self._build.deliver())
        for version in self._families:
            packet = TracedPacket(version, None, None, tunnels.protocol_number, destination_port=tunnels.port)
            yield flow(t.OUTPUT, NORMAL + 6, *_header_matches(packet), tagged, *to_host, do=onward)

    def _unanswered(self, trace: Trace, *tagged: bytes) -> Flow:
        """Return the flow that reports a Service without endpoints. Live traffic is still rejected."""
        do = (self._copy, REJECT_NO_ENDPOINT) if trace.live else (self._copy,)
        return self._build.flow(t.ENDPOINT_DNAT, NORMAL + 2, *tagged, r.NO_ENDPOINT.match(1), do=do)

    def _leaving(self, trace: Trace, version: int, *tagged: bytes) -> Iterator[Flow]:
        """Yield flows that report a packet's output. The tag is kept toward other Nodes: on the tunnel and,
        in routed modes, on the gateway.
        """
        node, flow = self._node, self._build.flow
        tagged = (*tagged, r.OUTPUT.match(r.TO_PORT))
        copy = () if trace.dropped_only else (self._copy,)
        out = self._build.deliver()
        end = (a.set_field(f.IP_DSCP, 0), out) if trace.live else ()
        if node.tunnel_ofport:
            to_tunnel = r.TARGET_PORT.match(node.tunnel_ofport)
            yield flow(t.OUTPUT, NORMAL + 3, *tagged, to_tunnel, do=(*copy, out))
        if node.multicluster:  # each cluster allocates its own tags
            onward = (*copy, a.set_field(f.IP_DSCP, 0), out)
            yield flow(t.OUTPUT, NORMAL + 4, *tagged, m.dl_dst(r.MULTICLUSTER_MAC), do=onward)
        if node.uplink_ofport:
            yield flow(
                t.OUTPUT, NORMAL + 3, *tagged, r.TARGET_PORT.match(node.uplink_ofport), do=(*copy, out)
            )
        routed = node.traffic_mode is not TrafficMode.ENCAP
        if trace.by_host or routed:
            to_host = r.TARGET_PORT.match(node.gateway_ofport)
            # A packet that already has an endpoint does not need kube-proxy.
            unbalanced = () if routed or not self.services else (r.SERVICE_MARK.match(0),)
            yield flow(t.OUTPUT, NORMAL + 3, *tagged, to_host, *unbalanced, do=(*copy, out))
            for address in node.gateway_ips:
                if address.version == version:
                    here = m.nw_dst(address)
                    yield flow(t.OUTPUT, NORMAL + 4, *tagged, to_host, here, do=(*copy, *end))
        yield flow(t.OUTPUT, NORMAL + 2, *tagged, do=(*copy, *end))
        if trace.live:  # a tag is no way around Suricata
            untagged = (a.set_field(f.IP_DSCP, 0), a.resubmit(self._build.layout.number(t.OUTPUT)))
            yield flow(t.OUTPUT, NORMAL + 5, *tagged, r.L7_INGRESS_MARK.match(1), do=(*copy, *untagged))
        if self.services:  # a pod that a Service sends back to itself
            back = (a.set_field(f.IP_DSCP, 0), a.output(a.IN_PORT)) if trace.live else ()
            yield flow(t.OUTPUT, HIGH + 2, *tagged, r.HAIRPIN_MARK.match(1), do=(*copy, *back))


def _header_matches(packet: TracedPacket) -> Iterator[bytes]:
    """Yield the match fields for a live-traffic filter."""
    version, protocol = packet.version, packet.protocol
    yield m.ip(version) if protocol is None else m.protocol(protocol, version)
    if packet.source is not None:
        yield m.nw_src(packet.source)
    if packet.destination is not None:
        yield m.nw_dst(packet.destination)
    if protocol in (f.PROTO_TCP, f.PROTO_UDP):
        if packet.source_port:
            yield m.tp_src(protocol, packet.source_port, version=version)
        if packet.destination_port:
            yield m.tp_dst(protocol, packet.destination_port, version=version)

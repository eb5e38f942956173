"""How Open vSwitch shows the agent a packet that is traced (Antrea v2.7, feature Traceflow).

    made up here ─────────────────▶ carries the tag ─┬▶ its Service has no endpoint ▶ agent
    live: the first of a connection ▶ gets the tag ──┤▶ a rule drops it ────────────▶ agent
                                                     │▶ no Kubernetes rule allows it ▶ agent, and goes on
                                                     └▶ leaves by a port ───────────▶ agent
                                                            │ tunnel: with the tag, which the next node knows

A made-up packet ends in front of the pod that it is for; live traffic goes on, without the tag. The agent
gets a copy, so that a meter that is full costs nobody's packet.

Whether a pod is isolated by Kubernetes policies the agent knows itself. So there is one flow for what no rule
allows, where upstream copies each flow that isolates a pod, and a policy may change while a trace runs.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.model import NodeConfig, TrafficMode
from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import Flow
from agent.openflow.packetins import CONTROLLER_ID, Category
from agent.pipeline import cookies
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline.building import HIGH, LOW, MISS, NORMAL, Builder
from agent.pipeline.entry import families
from agent.pipeline.policy_tables import TABLES
from agent.pipeline.programmer import FlowProgrammer
from agent.pipeline.service_nat import NOBODY_ANSWERS
from agent.pipeline.tables import Stage
from agent.pipeline.telling import STORE_DENIED, TRACEFLOW_METER
from agent.traceflow.model import Catch, Trace, TracedPacket
from apis.antrea.traceflows import TAGS


class TraceflowFlows:
    """Declares the flows of traces; ``programmer.commit()`` installs them."""

    def __init__(self, programmer: FlowProgrammer, node: NodeConfig) -> None:
        self._programmer = programmer
        self._flows = TraceFlows(programmer.builder(cookies.Category.TRACEFLOW), node)
        self.services = self._flows.services
        self._users: dict[int, object] = {}  # by tag

    def install(self, user: object, trace: Trace) -> None:
        """In place of what there is for the tag."""
        self._users[trace.tag] = user
        self._programmer.want(_owner(trace.tag), list(self._flows.trace(trace)))

    def uninstall(self, user: object, tag: int) -> None:
        """Unless somebody else has the tag now."""
        if self._users.get(tag) is user:
            del self._users[tag]
            self._programmer.drop(_owner(tag))


def _owner(tag: int) -> str:
    return f"traceflow/{tag}"


class TraceFlows:
    """The flows themselves, without side effects."""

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
            if self.services:
                yield self._unanswered(trace, *tagged)
            yield from self._leaving(trace, version, *tagged)

    def _as_a_first_packet(self, *tagged: bytes) -> Iterator[Flow]:
        """Rules decide about a made-up packet, whatever connection tracking thinks of it. Echo replies copy
        the tag: they are not what is traced."""
        yield self._build.flow(t.CONNTRACK_STATE, LOW + 1, *tagged, goto=Stage.PRE_ROUTING)
        yield self._build.flow(t.CONNTRACK_STATE, LOW + 2, *tagged, m.ct_state("+rpl+trk"))

    def _not_exported(self, version: int, *tagged: bytes) -> Iterator[Flow]:
        """A made-up packet is nobody's connection. These stand before those of agent.flowexport.flows."""
        flow, output = self._build.flow, self._build.layout.number(t.OUTPUT)
        source = a.move(f.REG[0], f.CT_MARK, (r.PKT_SOURCE.first, r.PKT_SOURCE.last))
        commit = a.ct(r.ZONE[version], table=output, commit=True, execute=source)
        new = (m.ct_state("+new+trk"), r.SNAT_MARK.match(0))
        yield flow(t.CONNTRACK_COMMIT, NORMAL + 2, *tagged, *new, do=(commit,))
        denied = (r.OUTPUT.match(r.TO_CONTROLLER), STORE_DENIED.match(1))
        yield flow(t.OUTPUT, HIGH + 70, *tagged, *denied, do=(STORE_DENIED.load(0), a.resubmit(output)))

    def _caught(self, catch: Catch, tag: int) -> Iterator[Flow]:
        """The first packet of a connection gets the tag: where the pod sends it, or on the way to the pod.

        Traces that look for the same packets get one each: their flows differ in priority, and what has a tag
        already keeps it."""
        flow, mark, place = self._build.flow, a.set_field(f.IP_DSCP, tag), TAGS.index(tag)
        for packet in catch.packets:
            if packet.version not in self._families:
                continue
            looks = (m.ct_state("+new+trk"), *_looks(packet))
            if self.services and self._node.userspace_datapath:
                # Balanced before and not answered yet: its way is in conntrack (see service_nat).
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
        """By a rule that denies, or because no rule of a Kubernetes policy allows it. The latter matters to
        isolated pods alone: the agent knows which these are."""
        for tables in TABLES.values():
            yield self._build.flow(tables.metric, NORMAL + 2, *tagged, r.DENIED.match(1), do=(self._copy,))
        yield self._build.flow(
            t.EGRESS_RULE, MISS + 1, *tagged, r.PKT_SOURCE.match(r.FROM_POD),
            do=(self._copy,), goto=t.EGRESS_DEFAULT_RULE,
        )  # fmt: skip
        yield self._build.flow(
            t.INGRESS_RULE, MISS + 1, *tagged, do=(self._copy,), goto=t.INGRESS_DEFAULT_RULE
        )

    def _unanswered(self, trace: Trace, *tagged: bytes) -> Flow:
        """Its Service has no endpoint. Whoever really asks is told so all the same."""
        do = (self._copy, NOBODY_ANSWERS) if trace.live else (self._copy,)
        return self._build.flow(t.ENDPOINT_DNAT, NORMAL + 2, *tagged, r.NO_ENDPOINT.match(1), do=do)

    def _leaving(self, trace: Trace, version: int, *tagged: bytes) -> Iterator[Flow]:
        """By a port of the bridge. Only the tunnel and, between nodes that route, the gateway lead to another
        node, which has to see the tag."""
        node, flow = self._node, self._build.flow
        tagged = (*tagged, r.OUTPUT.match(r.TO_PORT))
        copy = () if trace.dropped_only else (self._copy,)
        out = a.output_field(r.TARGET_PORT.field)
        end = (a.set_field(f.IP_DSCP, 0), out) if trace.live else ()
        if node.tunnel_ofport:
            to_tunnel = r.TARGET_PORT.match(node.tunnel_ofport)
            yield flow(t.OUTPUT, NORMAL + 3, *tagged, to_tunnel, do=(*copy, out))
        routed = node.traffic_mode is not TrafficMode.ENCAP
        if trace.by_host or routed:
            to_host = r.TARGET_PORT.match(node.gateway_ofport)
            # What has an endpoint already needs no kube-proxy.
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


def _looks(packet: TracedPacket) -> Iterator[bytes]:
    """Its headers as match fragments."""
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

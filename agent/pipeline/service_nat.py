"""What holds for all Services: where packets to them are recognized, and which of them need another source
(Antrea v2.7, feature Service).

    UnSNAT ─▶ ConntrackZone ─▶ ConntrackState ─┬─ new ────▶ PreRoutingClassifier ⟲ SessionAffinity, ServiceLB
                                               │                                            ▼ (balancing)
                                               └─ known ──▶ policies, routing ◀──────── EndpointDNAT
                                                                   ▼
                                                            SNATMark ─▶ SNAT ─▶ output

An endpoint's answers must come back through this bridge, which knows that a Service was asked:

    a pod asks for a Service and is its endpoint itself        it sees the gateway's address
    from the gateway, to an endpoint beyond the gateway        a virtual address, which the host replaces
    from the gateway, to another node's pod through a tunnel   the gateway's address, if the client is outside
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator

from agent.model import IPAddress, NodeConfig
from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import Flow
from agent.openflow.packetins import CONTROLLER_ID, Category
from agent.pipeline import fragments
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline.building import HIGH, LOW, MISS, NORMAL, Builder
from agent.pipeline.entry import families
from agent.pipeline.tables import Stage

# What leaves through the gateway and has to come back.
VIRTUAL_SOURCE = {
    4: ipaddress.ip_address("169.254.0.253"),
    6: ipaddress.ip_address("fc01::aabb:ccdd:eeff"),
}

# To the agent, which tells the client (see agent.packets.services).
NOBODY_ANSWERS = a.controller(CONTROLLER_ID, bytes((Category.SERVICE_REJECT,)))

# What is known of a packet to a Service, from its registers into its connection and back.
_REMEMBER_SERVICE = fragments.REMEMBER + a.move(r.SERVICE_GROUP.field, f.CT_LABEL, to=r.GROUP_LABEL.first)
_RECALL_SERVICE = fragments.RECALL + a.move(
    f.CT_LABEL, r.SERVICE_GROUP.field, (r.GROUP_LABEL.first, r.GROUP_LABEL.last), to=0
)
_REMEMBER_SOURCE = a.move(f.REG[0], f.CT_MARK, (r.PKT_SOURCE.first, r.PKT_SOURCE.last))


class ServiceNAT:
    """The flows, without side effects."""

    def __init__(self, build: Builder, node: NodeConfig) -> None:
        self._build = build
        self._node = node
        self._families = families(build.layout)
        self._number = build.layout.number
        # What the flows that translate for the first time have to note in the connection.
        self.remember = _REMEMBER_SERVICE if node.userspace_datapath else b""
        # The tables that find out whether a packet is for a Service, and for which endpoint.
        stations = (t.NODE_PORT_MARK, t.SESSION_AFFINITY, t.SERVICE_LB)
        self.look_up = tuple(a.resubmit(self._number(each)) for each in stations if each in build.layout)

    def static(self) -> Iterator[Flow]:
        yield from self._recognize()
        yield from self._answered_by_nobody()
        for version in self._families:
            yield from self._source(version)
        yield from self._hairpin()
        if self._node.dsr:
            yield from self._direct_return()

    def _recognize(self) -> Iterator[Flow]:
        flow = self._build.flow
        for version in self._families:
            known = (m.ip(version), m.ct_state("-new+trk"), r.SERVICE_MARK.match(1))
            yield flow(
                t.CONNTRACK_STATE, LOW, *known, do=(r.REWRITE_MAC.load(1),), goto=Stage.EGRESS_SECURITY
            )
            yield flow(t.PRE_ROUTING_CLASSIFIER, NORMAL, m.ip(version), do=self.look_up)
            if self._node.userspace_datapath:
                yield self._repeated(version)
        yield flow(t.SESSION_AFFINITY, MISS, do=(r.ENDPOINT_STATE.load(r.TO_SELECT),))

    def _repeated(self, version: int) -> Flow:
        """A connection is new until the first answer. In userspace, other than in the kernel, conntrack
        translates its packets all the same, so that ServiceLB would not know them any more; and rules, which
        decide about each of them, have to know what they knew of the first one."""
        unanswered = (m.ip(version), m.ct_state("+new+trk"), r.SERVICE_MARK.match(1))
        do = (r.REWRITE_MAC.load(1), _RECALL_SERVICE)
        return self._build.flow(t.CONNTRACK_STATE, LOW, *unanswered, do=do, goto=Stage.EGRESS_SECURITY)

    def _answered_by_nobody(self) -> Iterator[Flow]:
        flow = self._build.flow
        yield flow(t.ENDPOINT_DNAT, NORMAL, r.NO_ENDPOINT.match(1), do=(NOBODY_ANSWERS,))
        # The client was to keep an endpoint that is gone: it gets another one.
        again = (r.ENDPOINT_STATE.load(r.TO_SELECT), a.resubmit(self._number(t.SERVICE_LB)))
        yield flow(t.ENDPOINT_DNAT, LOW, r.ENDPOINT_STATE.match(r.SELECTED), do=again)

    def _source(self, version: int) -> Iterator[Flow]:
        """Which connections get another source, and which one."""
        flow, ip, zone = self._build.flow, m.ip(version), r.SNAT_ZONE[version]
        gateway = next(address for address in self._node.gateway_ips if address.version == version)
        virtual = VIRTUAL_SOURCE[version]
        for address in (virtual, gateway):
            back = a.ct(zone, table=self._number(t.CONNTRACK_ZONE), nat=a.nat())
            yield flow(t.UN_SNAT, NORMAL, m.nw_dst(address), do=(back,))

        new = (ip, m.ct_state("+new+trk"))
        from_gateway, from_pod = r.PKT_SOURCE.match(r.FROM_GATEWAY), r.PKT_SOURCE.match(r.FROM_POD)
        back_out = (*new, from_gateway, r.PKT_DESTINATION.match(r.TO_GATEWAY))
        to_tunnel = (
            *new, from_gateway, r.PKT_DESTINATION.match(r.TO_TUNNEL),
            r.TO_EXTERNAL.match(1), r.DIRECT_RETURN.match(0),
        )  # fmt: skip
        yield flow(t.SNAT_MARK, NORMAL, *back_out, do=(self.marked(version, hairpin=True),))
        if self._node.traffic_mode.tunnels:
            yield flow(t.SNAT_MARK, NORMAL, *to_tunnel, do=(self.marked(version, hairpin=False),))
        if self._node.proxy_all:
            # Both are committed. Where a policy for the Service has allowed them, its own commit hides
            # the marks that say so, and the userspace datapath drops what recirculates once more.
            yield flow(t.CONNTRACK_COMMIT, HIGH, *back_out, goto=t.OUTPUT)
            yield flow(t.CONNTRACK_COMMIT, HIGH, *to_tunnel, goto=t.OUTPUT)
            yield flow(t.OUTPUT, HIGH, *back_out, r.OUTPUT.match(r.TO_PORT), do=(a.output(a.IN_PORT),))

        def translated(source: IPAddress, *marks: bytes) -> tuple[bytes]:
            execute = r.SERVICE_MARK.load(1) + r.SNAT_MARK.load(1) + b"".join(marks)
            where = self._number(t.L2_FORWARDING_CALC)
            return (a.ct(zone, table=where, commit=True, nat=a.nat(source=str(source)), execute=execute),)

        hairpin, any_ = r.HAIRPIN_MARK.match(1), r.SNAT_MARK.match(1)
        mark = r.HAIRPIN_MARK.load(1)
        yield flow(t.SNAT, NORMAL, *new, hairpin, from_gateway, do=translated(virtual, mark))
        yield flow(t.SNAT, NORMAL, *new, hairpin, from_pod, do=translated(gateway, mark))
        yield flow(t.SNAT, LOW, *new, any_, from_gateway, do=translated(gateway))
        as_before = a.ct(zone, table=self._number(t.L2_FORWARDING_CALC), nat=a.nat())
        yield flow(t.SNAT, NORMAL, ip, m.ct_state("-new-rpl+trk"), any_, do=(as_before,))

    def marked(self, version: int, *, hairpin: bool) -> bytes:
        """The action that marks a connection as one that gets another source. ``hairpin``: it leaves where it
        came from."""
        execute = r.SNAT_MARK.load(1) + (r.HAIRPIN_MARK.load(1) if hairpin else b"") + _REMEMBER_SOURCE
        return a.ct(r.ZONE[version], table=self._number(t.SNAT), commit=True, execute=execute)

    def _hairpin(self) -> Iterator[Flow]:
        flow = self._build.flow
        yield flow(
            t.L3_FORWARDING, LOW, r.SERVICE_MARK.match(1), r.PKT_SOURCE.match(r.FROM_GATEWAY),
            r.REWRITE_MAC.match(1),
            do=(a.set_mac(f.ETH_DST, self._node.gateway_mac), r.PKT_DESTINATION.load(r.TO_GATEWAY)),
            goto=t.L3_DEC_TTL,
        )  # fmt: skip
        yield flow(
            t.OUTPUT, HIGH, r.HAIRPIN_MARK.match(1), r.OUTPUT.match(r.TO_PORT), do=(a.output(a.IN_PORT),)
        )

    def _direct_return(self) -> Iterator[Flow]:
        """Where answers go another way, conntrack sees one direction only and calls the rest invalid; in
        userspace it takes the connection for established."""
        flow, invalid = self._build.flow, m.ct_state("+inv+trk")
        if self._node.userspace_datapath:
            one_sided = (m.ip(4), m.ct_state("-new+est-rpl+trk"), r.SERVICE_MARK.match(0))
            yield flow(t.CONNTRACK_STATE, HIGH, *one_sided, r.FROM_EXTERNAL.match(1), goto=Stage.PRE_ROUTING)
        yield flow(t.CONNTRACK_STATE, HIGH, invalid, r.FROM_EXTERNAL.match(1), goto=Stage.PRE_ROUTING)
        yield flow(t.DSR_SERVICE_MARK, LOW, invalid, r.DIRECT_RETURN.match(0))
        following = self._number(self._build.next(t.ENDPOINT_DNAT))
        for version in self._families:
            commit = a.ct(r.ZONE[version], table=following, commit=True)
            yield flow(t.ENDPOINT_DNAT, HIGH, m.ip(version), r.DIRECT_RETURN.match(1), do=(commit,))

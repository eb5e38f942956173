"""Flows common to all Services: recognize Service traffic and SNAT it if needed (Antrea v2.7).

    UnSNAT ─▶ ConntrackZone ─▶ ConntrackState ─┬─ new ────▶ PreRoutingClassifier ⟲ SessionAffinity, ServiceLB
                                               │                                            ▼ (balancing)
                                               └─ known ──▶ policies, routing ◀──────── EndpointDNAT
                                                                   ▼
                                                            SNATMark ─▶ SNAT ─▶ output

Replies must return through this bridge to reverse the DNAT, so these connections get a new source IP:

    from a Pod to itself (hairpin)                             the gateway IP
    from the gateway, to an endpoint beyond the gateway        a virtual IP, which the host masquerades
    from the gateway, to a remote Pod through a tunnel         the gateway IP, if the client is external
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import fragments
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, LOW, MISS, NORMAL, Builder
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.packet_in_flows import REJECT_NO_ENDPOINT
from agent.datapath.pipeline.tables import Stage
from agent.net.model import IPAddress, NodeConfig
from apis.antrea.drops import DropReason

# The SNAT IP of traffic that hairpins through the gateway.
VIRTUAL_SOURCE = {
    4: ipaddress.ip_address("169.254.0.253"),
    6: ipaddress.ip_address("fc01::aabb:ccdd:eeff"),
}


# Actions that save a Service packet's registers in conntrack, and restore them.
_REMEMBER_SERVICE = fragments.REMEMBER + a.move(r.SERVICE_GROUP.field, f.CT_LABEL, to=r.GROUP_LABEL.first)
_RECALL_SERVICE = fragments.RECALL + a.move(
    f.CT_LABEL, r.SERVICE_GROUP.field, (r.GROUP_LABEL.first, r.GROUP_LABEL.last), to=0
)
_REMEMBER_SOURCE = a.move(f.REG[0], f.CT_MARK, (r.PKT_SOURCE.first, r.PKT_SOURCE.last))


class ServiceNAT:
    """Builds the flows common to all Services, without side effects."""

    def __init__(self, build: Builder, node: NodeConfig) -> None:
        self._build = build
        self._node = node
        self._families = families(build.layout)
        self._number = build.layout.number
        # What the flows that translate for the first time have to note in the connection.
        self.remember = _REMEMBER_SERVICE if node.userspace_datapath or node.traffic_control else b""
        # The tables that find out whether a packet is for a Service, and for which endpoint.
        stations = (t.NODE_PORT_MARK, t.SESSION_AFFINITY, t.SERVICE_LB)
        self.look_up = tuple(a.resubmit(self._number(each)) for each in stations if each in build.layout)

    def static(self) -> Iterator[Flow]:
        yield from self._recognize()
        yield from self._no_endpoint_flows()
        for version in self._families:
            yield from self._source(version)
            if not self._node.userspace_datapath:
                yield from self._client_errors(version)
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
        """Return the userspace flow for further packets of a connection that has no reply yet.

        They are still "new" but, unlike in the kernel, already DNATed, so ServiceLB would not match. The flow
        restores the first packet's registers for the policy rules.
        """
        unanswered = (m.ip(version), m.ct_state("+new+trk"), r.SERVICE_MARK.match(1))
        do = (r.REWRITE_MAC.load(1), _RECALL_SERVICE)
        return self._build.flow(t.CONNTRACK_STATE, LOW, *unanswered, do=do, goto=Stage.EGRESS_SECURITY)

    def _client_errors(self, version: int) -> Iterator[Flow]:
        """Yield the flows for a client's ICMP errors, which the kernel translates only in a commit."""
        flow, error = self._build.flow, (m.icmp(version=version), m.ct_state("-new+rel-rpl+trk"))
        policies = self._number(self._build.layout.first(Stage.EGRESS_SECURITY))
        dnat = a.ct(r.ZONE[version], table=policies, commit=True, nat=a.nat())
        yield flow(
            t.CONNTRACK_STATE, LOW + 1, *error, r.SERVICE_MARK.match(1), do=(r.REWRITE_MAC.load(1), dnat)
        )
        snat = a.ct(r.SNAT_ZONE[version], table=self._number(t.L2_FORWARDING_CALC), commit=True, nat=a.nat())
        yield flow(t.SNAT, NORMAL + 1, *error, r.SNAT_MARK.match(1), do=(snat,))

    def _no_endpoint_flows(self) -> Iterator[Flow]:
        flow = self._build.flow
        reject = (self._build.count_drop(DropReason.NO_ENDPOINT), REJECT_NO_ENDPOINT)
        yield flow(t.ENDPOINT_DNAT, NORMAL, r.NO_ENDPOINT.match(1), do=reject)
        # The session affinity endpoint is gone: select another.
        again = (r.ENDPOINT_STATE.load(r.TO_SELECT), a.resubmit(self._number(t.SERVICE_LB)))
        yield flow(t.ENDPOINT_DNAT, LOW, r.ENDPOINT_STATE.match(r.SELECTED), do=again)

    def _source(self, version: int) -> Iterator[Flow]:
        """Yield the flows that mark Service connections for SNAT, translate them and reverse that."""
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
            if self._node.bgp:  # external clients reach ClusterIPs too
                to_cluster_ip = (
                    *new, from_gateway, r.PKT_DESTINATION.match(r.TO_TUNNEL),
                    r.TO_EXTERNAL.match(0), r.FROM_EXTERNAL.match(1), r.SERVICE_MARK.match(1),
                )  # fmt: skip
                yield flow(t.SNAT_MARK, NORMAL, *to_cluster_ip, do=(self.marked(version, hairpin=False),))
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
        """Return the action that marks a connection for SNAT and, optionally, as hairpin."""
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
        """Yield the DSR flows. Conntrack sees only one direction, so it reports later packets as invalid
        (kernel) or established (userspace).
        """
        flow, invalid = self._build.flow, m.ct_state("+inv+trk")
        if self._node.userspace_datapath:
            one_sided = (m.ip(4), m.ct_state("-new+est-rpl+trk"), r.SERVICE_MARK.match(0))
            yield flow(t.CONNTRACK_STATE, HIGH, *one_sided, r.FROM_EXTERNAL.match(1), goto=Stage.PRE_ROUTING)
        yield flow(t.CONNTRACK_STATE, HIGH, invalid, r.FROM_EXTERNAL.match(1), goto=Stage.PRE_ROUTING)
        yield self._build.drop(
            DropReason.INVALID_STATE, t.DSR_SERVICE_MARK, LOW, invalid, r.DIRECT_RETURN.match(0)
        )
        following = self._number(self._build.next(t.ENDPOINT_DNAT))
        for version in self._families:
            commit = a.ct(r.ZONE[version], table=following, commit=True)
            yield flow(t.ENDPOINT_DNAT, HIGH, m.ip(version), r.DIRECT_RETURN.match(1), do=(commit,))

    def without_direct_return(self, addresses: Iterable[IPAddress]) -> Iterator[Flow]:
        """Yield the flows that use NAT instead of DSR for these IPs. The host must see their replies."""
        table = t.DSR_SERVICE_MARK
        for ip in addresses:
            if ip.version == 4 and 4 in self._families:
                new = (m.nw_dst(ip), m.ct_state("+new+trk"))
                yield self._build.flow(table, HIGH, *new, goto=self._build.next(table))

"""Flows for fragmented datagrams on the userspace datapath.

Its conntrack reassembles datagrams internally but outputs the fragments. Flows see no transport ports in
them, even in the first, so they cannot match Services or rules. Conntrack does translate the fragments of a
known connection, and rules can match a destination port that is stored in the connection's label. The agent
therefore creates the connection with a small datagram that is not forwarded:

    ConntrackState ─▶ agent ─┬─ the same addresses and ports ─▶ ServiceLB ─▶ EndpointDNAT ─▶ port is stored
                             └─ then the fragments resume ─▶ ConntrackZone ─▶ policies ...

All fragments must take the same path, or conntrack would try to reassemble an incomplete set. The kernel's
conntrack outputs whole datagrams and needs none of this.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.packetins import CONTROLLER_ID, Category
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import LOW, NO_DROP, Builder
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.packet_in_flows import FRAGMENT_METER
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.tables import Stage
from agent.net.model import Direction
from apis.antrea.drops import DropReason

_NEW = m.ct_state("+new+trk")
REMEMBER = a.move(r.SERVICE_STATE.field, f.CT_LABEL, to=r.STATE_LABEL.first)
RECALL = a.move(f.CT_LABEL, r.SERVICE_STATE.field, (r.STATE_LABEL.first, r.STATE_LABEL.last), to=0)


def fragment_flows(build: Builder, metered: bool) -> Iterator[Flow]:
    """Yield the flows for fragments. The proxy's service_nat handles those of known Service connections."""
    flow, again = build.flow, a.resubmit(build.layout.number(t.CONNTRACK_ZONE))
    asking = (
        r.OPENED.load(1),
        *((a.meter(FRAGMENT_METER),) if metered else ()),
        a.controller(CONTROLLER_ID, bytes((Category.FRAGMENT,)), pause=True),
        again,
    )
    first, priority = TABLES[Direction.EGRESS].entry(build.layout)
    for version in families(build.layout):
        new = [m.fragment(version), _NEW, r.SERVICE_MARK.match(0)]
        # Drop fragmented first TCP packets, which only serve to evade port rules.
        yield build.drop(
            DropReason.FRAGMENT, t.CONNTRACK_STATE, LOW + 1, *new, m.protocol(f.PROTO_TCP, version)
        )
        known, unknown = r.PORT_MARK.match(1), r.PORT_MARK.match(0)
        if version == 4:  # in IPv6, only the first fragment has the protocol
            new.append(m.protocol(f.PROTO_UDP))
            # The agent has failed to open the connection.
            yield build.drop(DropReason.FRAGMENT, t.CONNTRACK_STATE, LOW, *new, unknown, r.OPENED.match(1))
        yield flow(t.CONNTRACK_STATE, LOW, *new, unknown, r.OPENED.match(0), do=asking)
        yield flow(t.CONNTRACK_STATE, LOW, *new, known, do=(RECALL,), goto=Stage.EGRESS_SECURITY)

        noted = (a.move(f.UDP_DST, r.ENDPOINT_PORT.field, to=0), r.ENDPOINT_STATE.load(r.SELECTED))
        commit = build.commit(version, None, r.PORT_MARK.load(1) + REMEMBER)
        opening = (m.protocol(f.PROTO_UDP, version), r.OPENING.match(1))
        yield flow(first, priority + 1, *opening, r.SERVICE_MARK.match(0), do=(*noted, commit))
        yield flow(first, priority + 1, *opening, r.SERVICE_MARK.match(1), do=(NO_DROP,))


def match_destination_port(version: int, port: int, mask: int) -> bytes:
    """Match fragments whose destination port after DNAT is ``port``. Mask 0 matches any port."""
    register = m.reg(r.ENDPOINT_PORT.field.number, port, mask)
    return m.match(m.fragment(version), r.ENDPOINT_STATE.match(r.SELECTED), register)

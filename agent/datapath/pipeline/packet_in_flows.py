"""Flows that send policy packet-ins to the agent (Antrea v2.7, feature NetworkPolicy).

A packet to be logged or rejected goes to the Output table, with registers that hold the operation
(``Reason``), the verdict (``Disposition``) and the deciding table. Output sends it to the agent, through a
meter if the datapath has meters. If the packet must also continue through the pipeline, a group copies it.

DNS responses to Pods with FQDN rules are paused until the agent resumes them. A dedicated conjunction matches
them: (DNS response) and (to such a Pod). While the agent is absent, they bypass it unless a rule could deny
traffic to their addresses.
"""

from __future__ import annotations

import enum
from collections.abc import Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import GROUP_ALL, Bucket, Group, Meter
from agent.datapath.openflow.packetins import CONTROLLER_ID, Category
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import NORMAL, Builder
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.priorities import ESTABLISHED
from agent.datapath.pipeline.tables import Layout, Table
from agent.net.model import PolicyRule

POLICY_METER, TRACEFLOW_METER, DNS_METER = 256, 257, 258
STAGED_METER = 259  # not in upstream; keeps staged rules from using the rate of enforced ones
DENIED_METER = 260  # not in upstream; the same for flow export
GATEWAY_PROBE_METER = 261  # not in upstream; the same for probes of multi-cluster gateways
DNS_COPY_METER = 262  # not in upstream, and not installed: it stands for the meters of DNS copies in metrics
RESET_METER = 263  # not in upstream; for the packets of ended connections
FRAGMENT_METER = 264  # not in upstream; for the fragments that the userspace datapath holds

DNS_CONJUNCTION = 1  # no rule gets this id
DNS_PRIORITY = ESTABLISHED + 1
DNS_BYPASS_PRIORITY = DNS_PRIORITY + 2  # above the flows of namespace_meters
DNS_BYPASSED = bytes((Category.DNS, 255))  # the userdata of a copy of a response that was not paused

# Sends a packet for a Service without endpoints to the agent, which rejects it (agent.core.packets.services).
REJECT_NO_ENDPOINT = a.controller(CONTROLLER_ID, bytes((Category.SERVICE_REJECT,)))

# The tables in which copied packets continue. Their groups are numbered in this order, from 1.
_FOLLOWING = (t.EGRESS_RULE, t.EGRESS_METRIC, t.INGRESS_RULE, t.INGRESS_METRIC)


class Reason(enum.IntFlag):
    """The operations that the agent performs on a policy packet-in."""

    LOG = 1
    REJECT = 2
    STORE_DENIED = 4  # for the flow exporter


_BIT = r.PACKET_IN_REASON.first + Reason.STORE_DENIED.bit_length() - 1
STORE_DENIED = r.Bits(r.PACKET_IN_REASON.field, _BIT, _BIT)


class Disposition(enum.IntEnum):
    """A rule's verdict, as stored in the register."""

    ALLOW = 0
    DROP = 1
    REJECT = 2
    PASS = 3


def meter(number: int, rate: int) -> Meter:
    return Meter(number, rate, 2 * rate)


def note(table: int, reason: Reason, disposition: Disposition | None, *, alone: bool) -> tuple[bytes, ...]:
    """Return the actions that store packet-in metadata in registers. ``disposition`` is only for logging.
    ``alone``: the packet goes directly to Output, instead of being copied there by a group.
    """
    return (
        *((r.DISPOSITION.load(disposition),) if disposition is not None else ()),
        *((r.OUTPUT.load(r.TO_CONTROLLER),) if alone else ()),
        r.PACKET_IN_REASON.load(reason),
        r.PACKET_IN_TABLE.load(table),
    )


def copy_group_id(following: Table) -> int:
    """Return the ID of the group that resubmits a packet to ``following`` and copies it to the agent."""
    return _FOLLOWING.index(following) + 1


def groups(layout: Layout) -> Iterator[Group]:
    for following in _FOLLOWING:
        on = a.resubmit(layout.number(following))
        up = r.OUTPUT.load(r.TO_CONTROLLER) + a.resubmit(layout.number(t.OUTPUT))
        yield Group(copy_group_id(following), GROUP_ALL, (Bucket(on), Bucket(up)))


def flows(build: Builder, metered: bool) -> Iterator[Flow]:
    """Yield the Output flows that send packet-ins, one for each combination of reasons."""
    for reason in range(1, 8):
        userdata = bytes((Category.POLICY, reason))
        yield build.flow(
            t.OUTPUT,
            NORMAL,
            r.OUTPUT.match(r.TO_CONTROLLER),
            r.PACKET_IN_REASON.match(reason),
            do=(
                *((a.meter(POLICY_METER),) if metered else ()),
                a.controller(CONTROLLER_ID, userdata),
            ),
        )


def dns_flows(build: Builder, metered: bool) -> Iterator[Flow]:
    """Yield the flows that match DNS responses, pause them and send them to the agent."""
    table, clause = t.ANTREA_POLICY_INGRESS_RULE, (a.conjunction(DNS_CONJUNCTION, 1, 2),)
    for version in families(build.layout):
        for protocol in (f.PROTO_TCP, f.PROTO_UDP):
            answer = (m.ct_state("+rpl+trk"), m.tp_src(protocol, 53, version=version))
            yield build.flow(table, DNS_PRIORITY, *answer, do=clause)
    held = a.controller(CONTROLLER_ID, bytes((Category.DNS,)), pause=True)
    yield build.flow(
        table,
        DNS_PRIORITY,
        m.conj_id(DNS_CONJUNCTION),
        do=(*((a.meter(DNS_METER),) if metered else ()), held),
        goto=t.INGRESS_METRIC,
    )


def dns_bypass_flows(build: Builder, liveness_port: int, metered: bool) -> Iterator[Flow]:
    """Yield the flows that deliver DNS responses at once while the agent's liveness port is down.

    An agent that is starting or slow still learns from a copy.
    """
    table, response, result = t.ANTREA_POLICY_INGRESS_RULE, m.conj_id(DNS_CONJUNCTION), r.AGENT_PORT
    test = a.load_live_port(liveness_port, result.field, result.first, result.last)
    again = a.resubmit(build.layout.number(table))
    yield build.flow(table, DNS_BYPASS_PRIORITY, response, result.match(0), do=(test, again))
    copy = a.clone((a.meter(DNS_METER) if metered else b"") + a.controller(CONTROLLER_ID, DNS_BYPASSED))
    absent = result.match(a.NO_PORT)
    yield build.flow(table, DNS_BYPASS_PRIORITY, response, absent, do=(copy,), goto=t.INGRESS_METRIC)


def always_holds_dns(rule: PolicyRule) -> bool:
    """Return whether an FQDN rule could let denied traffic pass if it missed an address.

    That includes Pass and layer 7 rules, because a later rule may allow what they would have restricted.
    """
    return rule.fail_closed() is not None


def dns_hold_flow(build: Builder, port: int) -> Flow:
    """Return the flow that exempts the Pod at this port from ``dns_bypass_flows``."""
    table = t.ANTREA_POLICY_INGRESS_RULE
    untested = m.conj_id(DNS_CONJUNCTION), r.TARGET_PORT.match(port), r.AGENT_PORT.match(0)
    do = r.AGENT_PORT.load(1), a.resubmit(build.layout.number(table))
    return build.flow(table, DNS_BYPASS_PRIORITY + 1, *untested, do=do)


def dns_fragment_flows(build: Builder, port: int) -> Iterator[Flow]:
    """Intercept fragmented DNS responses to a Pod on the userspace datapath.

    Flows see no ports in fragments there, so the connection is marked once the egress rules allow the query.
    """
    query = m.in_port(port), m.ct_state("+new+trk"), m.exact(f.CT_TP_DST, 53), r.DENIED.match(0)
    table, clause = build.layout.number(t.EGRESS_METRIC), a.conjunction(DNS_CONJUNCTION, 1, 2)
    for version in families(build.layout):
        # Without ct_nw_proto, OVS leaves ct_tp_dst out of flow dumps and a restart would not find the flow.
        unmarked = m.protocol(f.PROTO_UDP, version), m.exact(f.CT_NW_PROTO, f.PROTO_UDP), r.DNS_MARK.match(0)
        mark = a.ct(r.ZONE[version], table=table, commit=True, execute=r.DNS_MARK.load(1))
        yield build.flow(t.EGRESS_METRIC, NORMAL + 1, *query, *unmarked, do=(mark,))
        response = m.ct_state("+rpl+trk"), m.fragment(version), r.DNS_MARK.match(1)
        yield build.flow(t.ANTREA_POLICY_INGRESS_RULE, DNS_PRIORITY, *response, do=(clause,))


def dns_pod_clause(build: Builder, port: int) -> Flow:
    """Return the clause flow that intercepts DNS responses to the Pod at this port."""
    to_pod, clause = r.TARGET_PORT.match(port), a.conjunction(DNS_CONJUNCTION, 2, 2)
    return build.flow(t.ANTREA_POLICY_INGRESS_RULE, DNS_PRIORITY, to_pod, do=(clause,))

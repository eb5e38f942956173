"""How flows hand packets to the agent (Antrea v2.7, feature NetworkPolicy).

A packet that a rule wants to be logged or answered goes to the table Output with a note in registers: what is
to be done (``Reason``), what the rule decided (``Disposition``), and in which table. From there it goes up,
through a meter where the datapath has meters. Where the packet itself has to go on, a group makes a copy.

Answers of DNS servers to pods with rules about domain names are held back until the agent lets them go on.
They are found by a conjunction of their own: (an answer) and (to such a pod).
"""

from __future__ import annotations

import enum
from collections.abc import Iterator

from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec.flow import Flow
from agent.openflow.codec.messages import GROUP_ALL, Bucket, Group, Meter
from agent.openflow.packetins import CONTROLLER_ID, Category
from agent.pipeline import registers as r
from agent.pipeline import tables as t
from agent.pipeline.building import NORMAL, Builder
from agent.pipeline.entry import families
from agent.pipeline.priorities import ESTABLISHED
from agent.pipeline.tables import Layout, Table

POLICY_METER, TRACEFLOW_METER, DNS_METER = 256, 257, 258
STAGED_METER = 259  # ours: what would be dropped takes nothing away from what is
DENIED_METER = 260  # ours: nor does what is exported

DNS_CONJUNCTION = 1  # no rule gets this id
DNS_PRIORITY = ESTABLISHED + 1

# Where packets go on that are copied; the groups are numbered in this order, from 1.
_FOLLOWING = (t.EGRESS_RULE, t.EGRESS_METRIC, t.INGRESS_RULE, t.INGRESS_METRIC)


class Reason(enum.IntFlag):
    """What the agent is to do with a packet that a rule has decided about."""

    LOG = 1
    REJECT = 2
    STORE_DENIED = 4  # for the flow exporter


_BIT = r.PACKET_IN_REASON.first + Reason.STORE_DENIED.bit_length() - 1
STORE_DENIED = r.Bits(r.PACKET_IN_REASON.field, _BIT, _BIT)


class Disposition(enum.IntEnum):
    """What the rule decided, as the register has it."""

    ALLOW = 0
    DROP = 1
    REJECT = 2
    PASS = 3


def meter(number: int, rate: int) -> Meter:
    return Meter(number, rate, 2 * rate)


def note(table: int, reason: Reason, disposition: Disposition | None, *, alone: bool) -> tuple[bytes, ...]:
    """The actions that say what the agent needs to know. ``disposition`` matters to the log only. ``alone``:
    the table Output comes next; otherwise a group (``group_before``) sends the copy there."""
    return (
        *((r.DISPOSITION.load(disposition),) if disposition is not None else ()),
        *((r.OUTPUT.load(r.TO_CONTROLLER),) if alone else ()),
        r.PACKET_IN_REASON.load(reason),
        r.PACKET_IN_TABLE.load(table),
    )


def group_before(following: Table) -> int:
    """The group that lets a packet go on in a table and sends a copy of it to the agent."""
    return _FOLLOWING.index(following) + 1


def groups(layout: Layout) -> Iterator[Group]:
    for following in _FOLLOWING:
        on = a.resubmit(layout.number(following))
        up = r.OUTPUT.load(r.TO_CONTROLLER) + a.resubmit(layout.number(t.OUTPUT))
        yield Group(group_before(following), GROUP_ALL, (Bucket(on), Bucket(up)))


def flows(build: Builder, metered: bool) -> Iterator[Flow]:
    """The flows of the table Output that send such packets up, one for each set of reasons."""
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
    """What is an answer, and what happens to it."""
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


def answers_to(build: Builder, port: int) -> Flow:
    """The answers to the pod at this port have to wait."""
    to_pod, clause = r.TARGET_PORT.match(port), a.conjunction(DNS_CONJUNCTION, 2, 2)
    return build.flow(t.ANTREA_POLICY_INGRESS_RULE, DNS_PRIORITY, to_pod, do=(clause,))

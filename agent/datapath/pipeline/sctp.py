"""Stateless SCTP policy for the userspace datapath, whose conntrack ignores SCTP ports.

With conntrack, one allowed association would open all ports between two addresses. Instead, policies check
every SCTP packet, and an allowed packet learns a reverse flow that admits replies. That flow expires after
``IDLE`` seconds without a reply. Unlike with TCP and UDP, policy changes thus affect existing associations.
The kernel datapath tracks SCTP correctly and does not need this.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import learn
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline.building import HIGH, Builder
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.tables import CONNTRACK_COMMIT, CONNTRACK_ZONE, OUTPUT, SCTP_LEARNED, Stage

IDLE = 60  # seconds; heartbeats of an idle association come every 30 s
_LEARNED_PRIORITY = 200


def sctp_flows(build: Builder) -> Iterator[Flow]:
    """Yield the flows that let SCTP bypass conntrack. The rules' own action flows are in verdicts.py."""
    layout = build.layout
    for version in families(layout):
        sctp = m.protocol(f.PROTO_SCTP, version)
        yield build.flow(
            CONNTRACK_ZONE,
            HIGH,
            sctp,
            do=(a.resubmit(layout.number(SCTP_LEARNED)),),
            goto=Stage.EGRESS_SECURITY,
        )
        for tables in TABLES.values():
            first, priority = tables.entry(layout)
            yield build.flow(first, priority + 1, sctp, r.SCTP_REPLY.match(1), goto=tables.metric)
        yield build.flow(
            CONNTRACK_COMMIT,
            HIGH,
            sctp,
            r.SCTP_REPLY.match(0),
            do=(_learn_reply(build, version),),
            goto=OUTPUT,
        )


def remember_request(build: Builder, version: int, rank: int, *values: tuple[r.Bits, int]) -> bytes:
    """Return the action that gives these register values to later packets with the same addresses and ports.

    Only the learned flow with the lowest ``rank``, from 1, applies.
    """
    fields = (f.IPV4_SRC, f.IPV4_DST) if version == 4 else (f.IPV6_SRC, f.IPV6_DST)
    return learn.learn(
        build.layout.number(SCTP_LEARNED),
        learn.match_value(f.ETH_TYPE, f.ETH_IPV4 if version == 4 else f.ETH_IPV6),
        learn.match_value(f.IP_PROTO, f.PROTO_SCTP),
        *(learn.match_field(each, each) for each in (*fields, f.SCTP_SRC, f.SCTP_DST)),
        *(learn.load_value(bits.field, value, bits.first, bits.last) for bits, value in values),
        priority=_LEARNED_PRIORITY - rank,
        cookie=build.cookie,
        idle_timeout=IDLE,
    )


def _learn_reply(build: Builder, version: int) -> bytes:
    source, target = (f.IPV4_SRC, f.IPV4_DST) if version == 4 else (f.IPV6_SRC, f.IPV6_DST)
    return learn.learn(
        build.layout.number(SCTP_LEARNED),
        learn.match_value(f.ETH_TYPE, f.ETH_IPV4 if version == 4 else f.ETH_IPV6),
        learn.match_value(f.IP_PROTO, f.PROTO_SCTP),
        learn.match_field(source, target),
        learn.match_field(target, source),
        learn.match_field(f.SCTP_SRC, f.SCTP_DST),
        learn.match_field(f.SCTP_DST, f.SCTP_SRC),
        learn.load_value(f.REG[r.SCTP_REPLY.field.number], 1, r.SCTP_REPLY.first, r.SCTP_REPLY.last),
        priority=_LEARNED_PRIORITY,
        cookie=build.cookie,
        idle_timeout=IDLE,
    )

"""Keep a denied connection from becoming established.

Service DNAT and egress Allow rules create a conntrack entry before all policies have been checked. If a later
policy denies the packet, the entry remains. Conntrack would take a packet in the other direction for a reply,
and from then on both directions would skip all policies.

ConntrackCommit and source NAT record CONN_SOURCE in an entry. An entry without it is *unconfirmed*.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import LOW, NORMAL, Builder
from agent.datapath.pipeline.policy_tables import TABLES
from apis.antrea.drops import DropReason


def unconfirmed_flows(build: Builder, version: int, confirm: bytes) -> Iterator[Flow]:
    """Yield the flows for later packets of unconfirmed entries. ``confirm`` is ConntrackCommit's action."""
    unconfirmed = (m.ip(version), r.CONN_SOURCE.match(0))
    # Reject responses and injected Traceflow packets come from the agent.
    untrusted = (*unconfirmed, r.REJECTION.match(0), r.L7_BEHIND.match(0))
    yield build.drop(
        DropReason.INVALID_STATE, t.CONNTRACK_STATE, NORMAL - 2, *untrusted, m.ct_state("-new+trk")
    )

    # Policies may allow the other direction, so such a packet replaces the entry and is checked as new.
    reverse = (m.ct_state("+est-rel+rpl+trk"), r.SERVICE_MARK.match(0))
    replace = a.ct(r.ZONE[version], table=build.layout.number(t.CONNTRACK_STATE), commit=True, force=True)
    yield build.flow(t.CONNTRACK_STATE, NORMAL - 1, *untrusted, *reverse, do=(replace,))

    # The userspace datapath reports a TCP packet without SYN as established from its second commit on.
    # Such a packet must not skip the policies that are still ahead. After them, it confirms the entry.
    resumed = (m.ct_state("-new+est-rpl+trk"), r.SNAT_MARK.match(0))
    for tables in TABLES.values():
        first, established = tables.entry(build.layout)
        yield build.drop(DropReason.INVALID_STATE, first, established + 1, *untrusted, *resumed)
    yield build.flow(t.CONNTRACK_COMMIT, LOW, *unconfirmed, *resumed, do=(confirm,))

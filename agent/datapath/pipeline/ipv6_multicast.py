"""Apply policies to the IPv6 multicast of Pods, which stays on their Node.

    IPv6 ─▶ conntrack ─▶ egress rules ─▶ L3Forwarding ─┬─ the gateway port
                                                       └─ a copy for each Pod ─▶ ingress rules ─▶ Pod

A sender can use any link-local address, but rules know it by its own. So the packet has that address in the
policy tables, and gets its source back on delivery. The copies are never committed to conntrack, because the
kernel limits the recirculations of one packet (see verdicts.py).
"""

from __future__ import annotations

import ipaddress
import warnings
from collections.abc import Iterator, Sequence

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, NO_DROP, NORMAL, Builder
from agent.net.model import PodInterface, PolicyRule
from apis.antrea.drops import DropReason

MULTICAST6 = ipaddress.ip_network("ff00::/8")
MAX_RECEIVERS = 300  # OVS looks a packet up in at most 4,096 tables, and a copy can need a dozen

_EXEMPT = (130, 131, 132, 133, 135, 143)  # the ICMPv6 types of MLD and of solicitations
_GROUPS, _CHECKED = m.nw_dst(MULTICAST6), r.IPV6_MULTICAST.match(1)
_RESTORE_SOURCE = a.move(r.MULTICAST_SOURCE.field, f.IPV6_SRC)


def static_flows(build: Builder) -> Iterator[Flow]:
    """Yield the flows that depend on no Pod. The Node's own multicast is switched without policies."""
    switch = (a.output(a.NORMAL),)
    for kind in _EXEMPT:
        yield build.flow(t.IPV6, NORMAL + 3, _GROUPS, m.icmp(kind, 0, version=6), do=switch)
    # The sender has no IPv6 address by which a rule could know it.
    yield build.drop(DropReason.SPOOFED_SOURCE, t.IPV6, NORMAL + 1, _GROUPS, r.PKT_SOURCE.match(r.FROM_POD))
    yield build.flow(t.IPV6, NORMAL, _GROUPS, do=switch)
    deliver = (_RESTORE_SOURCE, a.output_field(r.TARGET_PORT.field))
    yield build.flow(t.CONNTRACK_COMMIT, HIGH + 100, _GROUPS, _CHECKED, do=deliver)


def sender_flows(build: Builder, port: int, address: ipaddress.IPv6Address) -> Iterator[Flow]:
    """Yield the flows that send a Pod's multicast to the policy tables, with ``address`` as its source."""
    do = (
        a.move(f.IPV6_SRC, r.MULTICAST_SOURCE.field),
        a.set_address(f.IPV6_SRC, address),
        r.IPV6_MULTICAST.load(1),
        r.TC_ACTION.load(r.TC_EXEMPT),
    )
    yield build.flow(t.IPV6, NORMAL + 2, _GROUPS, m.in_port(port), do=do, goto=t.Stage.CONNTRACK_STATE)
    # The sender's own copy must not be counted or logged as denied.
    own = (_CHECKED, m.in_port(port), r.TARGET_PORT.match(port))
    yield build.flow(t.INGRESS_SECURITY_CLASSIFIER, HIGH + 100, *own, do=(NO_DROP,))


def copying_flow(build: Builder, gateway_port: int, pods: Sequence[PodInterface]) -> Flow:
    """Return the flow that copies an allowed packet to the Node, and to the ingress rules of these Pods."""
    check = a.resubmit(build.layout.number(t.INGRESS_SECURITY_CLASSIFIER))
    copies = (a.clone(r.TARGET_PORT.load(pod.ofport) + check) for pod in pods)
    do = (*copies, _RESTORE_SOURCE, a.output(gateway_port))
    return build.flow(t.L3_FORWARDING, HIGH, _GROUPS, _CHECKED, do=do)


def steering_flows(build: Builder, rule: PolicyRule) -> Iterator[Flow]:
    """Deprecated: the IPv6 multicast of all Pods reaches the policy tables, so a rule needs no such flows."""
    warnings.warn("steering_flows is deprecated: omit the call", DeprecationWarning, stacklevel=2)
    return iter(())

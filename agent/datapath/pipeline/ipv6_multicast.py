"""Apply egress policies to the IPv6 multicast of Pods for which a rule denies an IPv6 group.

Other Pods' IPv6 multicast is switched before the policy tables. Rules for IPv6 groups also match their Pods
by port, because a sender can use any link-local address.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, NORMAL, Builder
from agent.datapath.pipeline.pod_connectivity import MULTICAST6
from agent.net.model import OFPort, PolicyRule, has_ipv6_groups

_EXEMPT = (131, 132, 133, 135, 136, 143)  # the ICMPv6 types that hosts send for MLD and neighbor discovery


def steering_flows(build: Builder, rule: PolicyRule) -> Iterator[Flow]:
    """Yield the flows that a denying egress rule needs in order to see IPv6 multicast."""
    ports = [source.number for source in rule.sources if type(source) is OFPort]
    if not (ports and t.IPV6 in build.layout and has_ipv6_groups(rule.destinations)):
        return
    groups, switch = m.nw_dst(MULTICAST6), (a.output(a.NORMAL),)
    for kind in _EXEMPT:
        yield build.flow(t.IPV6, NORMAL + 2, groups, m.icmp(kind, 0, version=6), do=switch)
    for port in ports:
        yield build.flow(t.IPV6, NORMAL + 1, groups, m.in_port(port), goto=t.Stage.CONNTRACK_STATE)
    yield build.flow(t.L3_FORWARDING, HIGH, groups, do=switch)

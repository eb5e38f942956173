"""Flows that redirect inspected connections to Suricata and back.

Suricata sees a connection as if it sat on the veth of the Pod to which the rule applies:

    Pod ─▶ Suricata ─▶ Classifier, as from the Pod's port ─▶ …          … ─▶ Output ─▶ Suricata ─▶ Pod

So both directions have the same addresses despite Service NAT, routing is unaffected, and a connection with
layer 7 rules at both ends is inspected twice.

The VLAN ID identifies the rule. The multicast bit, set in the Pod's MAC address, shows whether the Pod is the
source or the destination; this also works for the resets that Suricata builds by swapping addresses.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.core.suricata import RETURN_OFPORT, TARGET_OFPORT
from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline import registers as r
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.building import HIGH, NO_DROP, NORMAL, Builder
from agent.datapath.pipeline.entry import families
from agent.datapath.pipeline.policy_tables import TABLES
from agent.datapath.pipeline.undo_dnat import REQUEST, TRANSLATED_REQUESTS, undo_dnat
from agent.net.model import Direction, OFPort, PolicyRule

NO_RULE = 4094  # the VLAN of connections whose rule has ended: Suricata knows none of them, and resets them

_FIRST = HIGH + 40
_GROUP_BIT = 1 << 40
_TAGGED = 0x1000
_ACK = 0x10
# In bridging mode, a packet between local Pods of two VLANs passes the pipeline before and after the router.
# It is inspected only next to the rule's Pod. One bit distinguishes the uplink from the other ports.
_NOT_FROM_UPLINK = m.reg(r.PKT_SOURCE.field.number, 0, r.FROM_UPLINK << r.PKT_SOURCE.first)
_NOT_TO_UPLINK = m.reg(r.PKT_DESTINATION.field.number, 0, r.TO_UPLINK << r.PKT_DESTINATION.first)


class Layer7Flows:
    """Builds the layer 7 redirect flows, without side effects."""

    def __init__(self, build: Builder) -> None:
        self._flow = build.flow
        self._deliver = build.deliver
        self._layout = build.layout
        self._number = build.layout.number
        self._families = families(build.layout)

    def static(self) -> Iterator[Flow]:
        for version in self._families:
            yield from self._of_clients(version)
            yield from self._of_servers(version)
        for state in (r.L7_FOR_INGRESS, r.L7_FOR_EGRESS):
            yield self._flow(t.OUTPUT, _FIRST, r.L7_STATE.match(state), do=_to_suricata(NO_RULE))
        # Suricata captures the resets that it sends, and passes a copy of each in the opposite direction.
        yield self._flow(t.CLASSIFIER, NORMAL, m.in_port(TARGET_OFPORT), do=(NO_DROP,))
        # A client's first packet meets its rule before and after Suricata, and is logged once.
        again = (r.OUTPUT.match(r.TO_CONTROLLER), r.L7_STATE.match(r.L7_INSPECTED), r.DENIED.match(0))
        for table in (TABLES[Direction.EGRESS].native, TABLES[Direction.EGRESS].default):
            if table in self._layout:
                decided = r.PACKET_IN_TABLE.match(self._number(table))
                yield self._flow(t.OUTPUT, _FIRST, *again, decided, do=(NO_DROP,))

    def rule(self, rule: PolicyRule, conjunction: int, vlan: int) -> Iterator[Flow]:
        if rule.direction is Direction.EGRESS:
            its = (r.L7_STATE.match(r.L7_FOR_EGRESS), r.EGRESS_LABEL.match(conjunction))
        else:
            its = (r.L7_STATE.match(r.L7_FOR_INGRESS), r.INGRESS_LABEL.match(conjunction))
        yield self._flow(t.OUTPUT, _FIRST + 1, *its, do=_to_suricata(vlan))
        for server in rule.destinations:
            if isinstance(server, OFPort):
                yield from self._look_up(server.number)

    def back(self, mac: str, port: int) -> Iterator[Flow]:
        """Yield the flows for packets from or to this port that return from Suricata."""
        returned = (m.in_port(RETURN_OFPORT), m.masked(f.VLAN_VID, _TAGGED, _TAGGED))
        flagged = int(mac.replace(":", ""), 16) | _GROUP_BIT
        again = (
            a.pop_vlan(),
            a.set_mac(f.ETH_SRC, mac),
            a.set_field(f.IN_PORT_16, port),
            r.L7_STATE.load(r.L7_INSPECTED),
            r.EGRESS_COPIED.load(1),  # staged rules have counted it
            a.resubmit(self._number(t.CLASSIFIER)),
        )
        yield self._flow(t.CLASSIFIER, NORMAL, *returned, m.exact(f.ETH_SRC, flagged), do=again)
        delivered = (a.pop_vlan(), a.set_mac(f.ETH_DST, mac), self._deliver(port))
        plain = m.masked(f.ETH_SRC, 0, _GROUP_BIT)  # pods choose where their frames go, not their source
        yield self._flow(t.CLASSIFIER, NORMAL, *returned, plain, m.exact(f.ETH_DST, flagged), do=delivered)

    def _of_clients(self, version: int) -> Iterator[Flow]:
        """Yield the redirect flows for egress rules. These match after DNAT, so restore the Service IP."""
        marked = (m.protocol(f.PROTO_TCP, version), r.L7_EGRESS_MARK.match(1))
        sent = (*marked, r.L7_BEHIND.match(0), r.DENIED.match(0), _NOT_FROM_UPLINK)
        divert = self._divert(f.ETH_SRC, r.L7_FOR_EGRESS)
        yield self._flow(t.EGRESS_METRIC, _FIRST, *sent, REQUEST, do=divert)
        for translated in TRANSLATED_REQUESTS:
            yield self._flow(t.EGRESS_METRIC, _FIRST + 1, *sent, translated, do=(undo_dnat(version), *divert))
        answered = (*marked, m.ct_state("+rpl+trk"), r.OUTPUT.match(r.TO_PORT), _NOT_TO_UPLINK)
        yield self._flow(t.OUTPUT, _FIRST - 1, *answered, do=self._divert(f.ETH_DST, r.L7_FOR_EGRESS))

    def _of_servers(self, version: int) -> Iterator[Flow]:
        marked = (m.protocol(f.PROTO_TCP, version), r.L7_INGRESS_MARK.match(1))
        received = (*marked, m.ct_state("-rpl+trk"), r.OUTPUT.match(r.TO_PORT), _NOT_TO_UPLINK)
        # Below the flows of traces, which want to see the packet first.
        yield self._flow(t.OUTPUT, NORMAL + 1, *received, do=self._divert(f.ETH_DST, r.L7_FOR_INGRESS))
        answered = (*marked, m.ct_state("+rpl+trk"), r.L7_STATE.match(r.L7_LOOKED_UP))
        yield self._flow(t.CONNTRACK_ZONE, _FIRST, *answered, do=self._divert(f.ETH_SRC, r.L7_FOR_INGRESS))

    def _look_up(self, port: int) -> Iterator[Flow]:
        """Yield flows that look up a server's replies in conntrack before reverse NAT. They skip SYNs, which
        need every recirculation that the userspace datapath allows. They also skip the resets of Reject
        rules: the kernel deletes an unanswered connection at its first look-up, so NAT would not be reversed.
        """
        for version in self._families:
            answer = (m.protocol(f.PROTO_TCP, version), m.masked(f.TCP_FLAGS, _ACK, _ACK))
            look = a.ct(r.ZONE[version], table=self._number(t.CONNTRACK_ZONE))
            yield self._flow(
                t.CONNTRACK_ZONE, _FIRST, m.in_port(port), *answer, r.L7_STATE.match(0), r.REJECTION.match(0),
                do=(r.L7_STATE.load(r.L7_LOOKED_UP), look),
            )  # fmt: skip

    def _divert(self, pod: f.Field, state: int) -> tuple[bytes, ...]:
        flag = a.set_field(pod, _GROUP_BIT, _GROUP_BIT)
        return flag, r.L7_STATE.load(state), a.resubmit(self._number(t.OUTPUT))


def _to_suricata(vlan: int) -> tuple[bytes, ...]:
    return a.push_vlan(), a.set_field(f.VLAN_VID, _TAGGED | vlan), a.output(TARGET_OFPORT)

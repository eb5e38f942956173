"""Names for the pipeline's registers, ct marks, ct labels, packet marks and zones (Antrea v2.7).

``PKT_SOURCE.match(FROM_POD)`` is a match fragment and ``PKT_SOURCE.load(FROM_POD)`` is an action, so features
never use raw bit numbers.
"""

from __future__ import annotations

import msgspec

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec.fields import Field


class Bits(msgspec.Struct, frozen=True):
    """Bits ``first`` to ``last`` of a field."""

    field: Field
    first: int
    last: int

    @property
    def mask(self) -> int:
        return ((1 << self.last - self.first + 1) - 1) << self.first

    def match(self, value: int) -> bytes:
        """Return the match for this value of the bits."""
        if self.field in f.REG:
            return m.reg(self.field.number, value << self.first, self.mask)
        if self.field in f.XXREG:
            return m.canonical(m.exact(self.field, value))
        return m.masked(self.field, value << self.first, self.mask)

    def read(self, registers: list[int]) -> int:
        """Extract the value from a packet-in's registers."""
        return (registers[self.field.number] & self.mask) >> self.first

    def load(self, value: int) -> bytes:
        """Return the action that writes this value into the bits."""
        return a.set_field(self.field, value << self.first, self.mask)


class SplitBits(msgspec.Struct, frozen=True):
    """A value that is stored in two ranges of one field."""

    low: Bits
    high: Bits

    @property
    def _low_values(self) -> int:
        return 2 << self.low.last - self.low.first

    def match(self, value: int) -> bytes:
        return m.masked(self.low.field, *self._encode(value))

    def load(self, value: int) -> bytes:
        return a.set_field(self.low.field, *self._encode(value))

    def extract(self, field: int) -> int:
        """Return the value, given that of the whole field."""
        low, high = self.low, self.high
        return ((field & high.mask) >> high.first) * self._low_values + ((field & low.mask) >> low.first)

    def _encode(self, value: int) -> tuple[int, int]:
        high, low = divmod(value, self._low_values)
        return high << self.high.first | low << self.low.first, self.high.mask | self.low.mask


def _reg(number: int, first: int = 0, last: int = 31) -> Bits:
    return Bits(f.REG[number], first, last)


PKT_SOURCE = _reg(0, 0, 3)
FROM_TUNNEL, FROM_GATEWAY, FROM_POD, FROM_UPLINK, FROM_BRIDGE = 1, 2, 3, 4, 5
FROM_PROBE = 7  # not in upstream; a probe between Nodes, which never reaches conntrack
PKT_DESTINATION = _reg(0, 4, 7)
TO_TUNNEL, TO_GATEWAY, TO_UPLINK = 1, 2, 4
REWRITE_MAC = _reg(0, 9, 9)
DENIED = _reg(0, 10, 10)  # by a rule of an Antrea-native policy
DISPOSITION = _reg(0, 11, 12)
REJECTION = _reg(0, 13, 13)  # made by the agent, to answer a packet that a rule rejects
NO_ENDPOINT = _reg(0, 14, 14)  # the Service has no endpoints
REMOTE_EGRESS = _reg(0, 19, 19)  # tunneled to the Node that has its Egress IP
OUTPUT = _reg(0, 21, 22)
TO_PORT, TO_CONTROLLER = 1, 2
PACKET_IN_REASON = _reg(0, 25, 31)
TARGET_PORT = _reg(1)
SWAP = _reg(2)
PACKET_IN_TABLE = _reg(2, 0, 7)
DROP_REASON = _reg(2, 8, 15)  # the code of a DropReason
# For a DNS response: 0 until the agent's liveness port is tested, then NO_PORT if it may bypass the agent.
AGENT_PORT = _reg(2, 16, 31)
# Userspace datapath: an SCTP association that has left the cluster without a list's IP, or its EGRESS_NUMBER.
SCTP_KNOWN, SCTP_EGRESS_NUMBER = _reg(2, 27, 27), _reg(2, 16, 26)
DENIED_CONJUNCTION = _reg(3)  # the rule's id, where DENIED is set
BY_HOLD = 0  # no rule has this id
ENDPOINT_IP = {4: _reg(3), 6: Bits(f.XXREG[3], 0, 127)}  # chosen for a packet to a Service
SERVICE_STATE = _reg(4)  # the whole register: the fields below, through FROM_LOCAL
ENDPOINT_PORT = _reg(4, 0, 15)
ENDPOINT_STATE = _reg(4, 16, 18)
TO_SELECT, SELECTED, TO_LEARN = 1, 2, 3
TO_NODE_PORT = _reg(4, 19, 19)  # the destination is a NodePort address
OTHER_IPAM = _reg(4, 20, 20)  # the Pod's IP is outside the Pod CIDRs (AntreaIPAM)
TO_EXTERNAL = _reg(4, 21, 21)  # to a NodePort or to an external address of a Service
DIRECT_RETURN = _reg(4, 25, 25)  # direct server return (DSR)
REMOTE_ENDPOINT = _reg(4, 26, 26)  # a pod of another node
FROM_EXTERNAL = _reg(4, 27, 27)
FROM_LOCAL = _reg(4, 28, 28)
EGRESS_CONJUNCTION = _reg(5)
INGRESS_CONJUNCTION = _reg(6)
VLAN_ID = _reg(8, 0, 11)  # in bridging mode, the VLAN that the packet comes from
# One of an Egress's several IPs. During TO_CHOOSE, the number of its first IP stands for the Egress.
EGRESS_NUMBER, EGRESS_STEP = _reg(8, 16, 26), _reg(8, 28, 29)
EGRESS_NUMBERS = range(1, 2048)
TO_CHOOSE, TO_REMEMBER, TO_DROP = 1, 2, 3
EGRESS_CHECKED = _reg(8, 27, 27)  # in a mode without Egress IPs: no strict Egress drops the packet
DROP_COPIED = _reg(8, 30, 30)  # the flow exporter has a copy of this dropped packet
SERVICE_GROUP = _reg(7)  # which Service the packet is for: the number of its group
TC_TARGET = _reg(9)  # the TrafficControl target port that has already seen the packet

# Registers 10 and 11 are free upstream. Userspace datapath: a reply of an allowed SCTP association (see
# sctp).
SCTP_REPLY = _reg(10, 0, 0)
# OPENING marks the agent's datagram that creates a connection for fragments. OPENED marks the fragments
# afterwards (see fragments.py).
OPENING, OPENED = _reg(10, 1, 1), _reg(10, 2, 2)
# A Pod's packet to an IPv6 group, and the source that the Pod gave it (see ipv6_multicast).
IPV6_MULTICAST, MULTICAST_SOURCE = _reg(10, 3, 3), ENDPOINT_IP[6]
# The packet's stage in Suricata inspection (see agent.features.layer7.flows); 0: not yet classified.
L7_STATE = _reg(10, 24, 26)
L7_LOOKED_UP, L7_INSPECTED, L7_FOR_INGRESS, L7_FOR_EGRESS = 1, 3, 4, 6
L7_BEHIND = _reg(10, 25, 25)  # a client packet after inspection (L7_INSPECTED), or injected for a trace
L7_INJECTED = 2  # L7_STATE with only L7_BEHIND set
# The packet has been copied to the staged tables. In the copy, STAGED_RULE holds the deciding rule.
EGRESS_COPIED, INGRESS_COPIED = _reg(10, 16, 16), _reg(10, 17, 17)
STAGED_RULE = _reg(3)
# For flow export: the packet has passed the counter table, matched a counter, been mirrored to Suricata.
COUNTED, HAS_COUNTER, MIRRORED = _reg(10, 8, 8), _reg(10, 9, 9), _reg(10, 10, 10)
WOKEN = _reg(10, 11, 11)  # it has cleared ASLEEP_MARK
DNS_COPIED = _reg(10, 12, 12)  # the flow exporter has a copy of this DNS response
METERED = _reg(10, 13, 13)  # it has passed the meter of its receiver's bandwidth limit
DELIVERING = _reg(10, 20, 20)  # the packet is about to be output (see Builder.deliver)
# The sender's TrafficControl action. Upstream has it in reg4, which is restored from STATE_LABEL here.
TC_ACTION = _reg(10, 21, 22)
TC_MIRRORED, TC_REDIRECTED, TC_EXEMPT = 1, 2, 3
CROSS_CLUSTER = _reg(10, 28, 28)  # routed into the tunnel, on its way to or from another cluster
TO_TRANSLATED, FROM_TRANSLATED = _reg(10, 29, 29), _reg(10, 30, 30)  # that cluster's path uses source NAT
TO_LOCAL_POD = _reg(10, 31, 31)  # from another cluster, for a Pod of this gateway Node
# Never written, so always zero. Matching on it splits clauses shared by very many rules (see rule_flows).
ZERO = 11

CONN_SOURCE = Bits(f.CT_MARK, 0, 3)
ENDED_MARK = Bits(f.CT_MARK, 3, 3)  # no source has this bit; see agent.core.conntrack
SERVICE_MARK = Bits(f.CT_MARK, 4, 4)
SNAT_MARK = Bits(f.CT_MARK, 5, 5)
HAIRPIN_MARK = Bits(f.CT_MARK, 6, 6)
# A layer 7 rule allowed the connection.
L7_INGRESS_MARK, L7_EGRESS_MARK = Bits(f.CT_MARK, 7, 7), Bits(f.CT_MARK, 15, 15)
PORT_MARK = Bits(f.CT_MARK, 8, 8)  # the connection's port is in STATE_LABEL (see fragments)
ALLOWED_MARK = Bits(f.CT_MARK, 9, 9)  # it has passed all policies; set for the flow exporter only
DNS_MARK = Bits(f.CT_MARK, 10, 10)  # userspace datapath: a DNS query over UDP by a Pod with FQDN rules
EGRESS_NUMBER_MARK = SplitBits(Bits(f.CT_MARK, 16, 22), Bits(f.CT_MARK, 11, 14))  # its EGRESS_NUMBER
# The flow exporter polls an idle connection less often, until a packet clears these (see flowexport.kernel).
ASLEEP_MARK, TURN_MARK = Bits(f.CT_MARK, 23, 23), Bits(f.CT_MARK, 24, 31)

INGRESS_LABEL = Bits(f.CT_LABEL, 0, 31)
EGRESS_LABEL = Bits(f.CT_LABEL, 32, 63)
# A connection that leaves with an Egress IP passes no ingress rule. It has the IP's tunnel key there instead.
EGRESS_IP_LABEL, HAS_EGRESS_IP_LABEL = Bits(f.CT_LABEL, 0, 23), Bits(f.CT_LABEL, 31, 31)
# On the userspace datapath (see service_nat and fragments): SERVICE_STATE and SERVICE_GROUP.
STATE_LABEL, GROUP_LABEL = Bits(f.CT_LABEL, 64, 95), Bits(f.CT_LABEL, 96, 127)
ENDPOINT_PORT_LABEL = Bits(
    f.CT_LABEL, 64, 79
)  # within STATE_LABEL; TrafficControl needs it on both datapaths

HOST_LOCAL_MARK = Bits(f.PKT_MARK, 31, 31)
EGRESS_MARK = Bits(f.PKT_MARK, 0, 7)  # with which Egress IP the packet leaves the cluster

ZONE = {4: 65520, 6: 65510}
SNAT_ZONE = {4: 65521, 6: 65511}

VIRTUAL_MAC = "aa:bb:cc:dd:ee:ff"
MULTICLUSTER_MAC = "aa:bb:cc:dd:ee:f0"  # the destination of packets that are tunneled to a gateway Node

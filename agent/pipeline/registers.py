"""Registers, ct marks, ct labels, packet marks and zones, each named once (Antrea v2.7, fields of the
pipeline).

``PKT_SOURCE.match(POD)`` is a match fragment and ``PKT_SOURCE.load(POD)`` an action; features never write a
number of a bit.
"""

from __future__ import annotations

import msgspec

from agent.openflow.codec import actions as a
from agent.openflow.codec import fields as f
from agent.openflow.codec import match as m
from agent.openflow.codec.fields import Field


class Bits(msgspec.Struct, frozen=True):
    """Bits ``first`` to ``last`` of a field."""

    field: Field
    first: int
    last: int

    @property
    def mask(self) -> int:
        return ((1 << self.last - self.first + 1) - 1) << self.first

    def match(self, value: int) -> bytes:
        """The bits have this value."""
        if self.field in f.REG:
            return m.reg(self.field.number, value << self.first, self.mask)
        if self.field in f.XXREG:
            return m.canonical(m.exact(self.field, value))
        return m.masked(self.field, value << self.first, self.mask)

    def read(self, registers: list[int]) -> int:
        """The value in registers that came with a packet."""
        return (registers[self.field.number] & self.mask) >> self.first

    def load(self, value: int) -> bytes:
        """Writes this value into the bits."""
        return a.set_field(self.field, value << self.first, self.mask)


def _reg(number: int, first: int = 0, last: int = 31) -> Bits:
    return Bits(f.REG[number], first, last)


PKT_SOURCE = _reg(0, 0, 3)
FROM_TUNNEL, FROM_GATEWAY, FROM_POD, FROM_UPLINK, FROM_BRIDGE = 1, 2, 3, 4, 5
PKT_DESTINATION = _reg(0, 4, 7)
TO_TUNNEL, TO_GATEWAY, TO_UPLINK = 1, 2, 4
REWRITE_MAC = _reg(0, 9, 9)
DENIED = _reg(0, 10, 10)  # by a rule of an Antrea-native policy
DISPOSITION = _reg(0, 11, 12)
REJECTION = _reg(0, 13, 13)  # made by the agent, to answer a packet that a rule rejects
NO_ENDPOINT = _reg(0, 14, 14)  # the Service has nobody who could answer
REMOTE_EGRESS = _reg(0, 19, 19)  # goes through the tunnel to leave the cluster there
OUTPUT = _reg(0, 21, 22)
TO_PORT, TO_CONTROLLER = 1, 2
PACKET_IN_REASON = _reg(0, 25, 31)
TARGET_PORT = _reg(1)
SWAP = _reg(2)
PACKET_IN_TABLE = _reg(2, 0, 7)
DENIED_CONJUNCTION = _reg(3)  # the rule's id, where DENIED is set
ENDPOINT_IP = {4: _reg(3), 6: Bits(f.XXREG[3], 0, 127)}  # chosen for a packet to a Service
SERVICE_STATE = _reg(4)  # all that follows up to FROM_LOCAL
ENDPOINT_PORT = _reg(4, 0, 15)
ENDPOINT_STATE = _reg(4, 16, 18)
TO_SELECT, SELECTED, TO_LEARN = 1, 2, 3
TO_NODE_PORT = _reg(4, 19, 19)  # the packet's destination is an address at which NodePorts are
OTHER_IPAM = _reg(4, 20, 20)  # the pod's address is of no pod CIDR (AntreaIPAM)
TO_EXTERNAL = _reg(4, 21, 21)  # to a NodePort or to an external address of a Service
DIRECT_RETURN = _reg(4, 25, 25)  # the answers go another way (DSR)
REMOTE_ENDPOINT = _reg(4, 26, 26)  # a pod of another node
FROM_EXTERNAL = _reg(4, 27, 27)
FROM_LOCAL = _reg(4, 28, 28)
EGRESS_CONJUNCTION = _reg(5)
INGRESS_CONJUNCTION = _reg(6)
SERVICE_GROUP = _reg(7)  # which Service the packet is for: the number of its group

# Registers 10 and 11 are free upstream. Userspace datapath: a reply of an allowed SCTP association (see
# sctp).
SCTP_REPLY = _reg(10, 0, 0)
# And a datagram of the agent's, which opens a connection for fragments; fragments that it has been opened for
# (see fragments).
OPENING, OPENED = _reg(10, 1, 1), _reg(10, 2, 2)
# Where a packet is on its way through Suricata (see agent.layer7.flows); 0: nobody has looked yet.
L7_STATE = _reg(10, 24, 26)
L7_LOOKED_UP, L7_INSPECTED, L7_FOR_INGRESS, L7_FOR_EGRESS = 1, 3, 4, 6
L7_BEHIND = _reg(10, 25, 25)  # a client's packet goes on: L7_INSPECTED, or made up for a trace
# Staged rules have got their copy of the packet; in the copy, the one that has decided (see staged_flows).
EGRESS_COPIED, INGRESS_COPIED = _reg(10, 16, 16), _reg(10, 17, 17)
STAGED_RULE = _reg(3)
# For agent.flowexport: the packet has been at the counters, has found one, has been copied for Suricata.
COUNTED, HAS_COUNTER, MIRRORED = _reg(10, 8, 8), _reg(10, 9, 9), _reg(10, 10, 10)
WOKEN = _reg(10, 11, 11)  # it has cleared ASLEEP_MARK
# Never written, so always zero: clauses that match on it form classifier tables of their own (see
# policy_flows).
ZERO = 11

CONN_SOURCE = Bits(f.CT_MARK, 0, 3)
SERVICE_MARK = Bits(f.CT_MARK, 4, 4)
SNAT_MARK = Bits(f.CT_MARK, 5, 5)
HAIRPIN_MARK = Bits(f.CT_MARK, 6, 6)
# The rule that has allowed the connection is one of layer 7.
L7_INGRESS_MARK, L7_EGRESS_MARK = Bits(f.CT_MARK, 7, 7), Bits(f.CT_MARK, 15, 15)
PORT_MARK = Bits(f.CT_MARK, 8, 8)  # the connection's port is in STATE_LABEL (see fragments)
ALLOWED_MARK = Bits(f.CT_MARK, 9, 9)  # it has passed all policies; set for the flow exporter only
# The flow exporter lists it only in its turn, until a packet clears these (agent.flowexport.kernel).
ASLEEP_MARK, TURN_MARK = Bits(f.CT_MARK, 23, 23), Bits(f.CT_MARK, 24, 31)

INGRESS_LABEL = Bits(f.CT_LABEL, 0, 31)
EGRESS_LABEL = Bits(f.CT_LABEL, 32, 63)
# On the userspace datapath (see service_nat and fragments): SERVICE_STATE and SERVICE_GROUP.
STATE_LABEL, GROUP_LABEL = Bits(f.CT_LABEL, 64, 95), Bits(f.CT_LABEL, 96, 127)

HOST_LOCAL_MARK = Bits(f.PKT_MARK, 31, 31)
EGRESS_MARK = Bits(f.PKT_MARK, 0, 7)  # with which Egress IP the packet leaves the cluster

ZONE = {4: 65520, 6: 65510}
SNAT_ZONE = {4: 65521, 6: 65511}

VIRTUAL_MAC = "aa:bb:cc:dd:ee:ff"

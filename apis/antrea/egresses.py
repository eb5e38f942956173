"""Egress and ExternalIPPool of crd.antrea.io/v1beta1, which set the source IP of traffic leaving the cluster.

As in policies, a selector of None is unset and an empty one selects everything.
"""

from __future__ import annotations

from itertools import zip_longest
from typing import Final, NamedTuple

import msgspec

from apis.kubernetes.meta import Condition, ObjectMeta, TimestampedMeta
from apis.kubernetes.networking import IPBlock
from apis.labels import LabelSelector

MAX_ADDRESSES: Final = 16  # of one Egress
MAX_CIDRS: Final = 100  # in the destinations of one Egress, including their exceptions


class AppliedTo(msgspec.Struct, rename="camel", omit_defaults=True):
    """The Pods of an Egress, in all Namespaces by default. Without any selector it selects none."""

    pod_selector: LabelSelector | None = None
    namespace_selector: LabelSelector | None = None


class Bandwidth(msgspec.Struct, gc=False, omit_defaults=True):
    """A rate in bits per second and a burst in bits, as Kubernetes quantities."""

    rate: str = ""
    burst: str = ""


class Address(NamedTuple):
    """One of an Egress's addresses."""

    ip: str  # empty until it is allocated
    pool: str  # empty if an administrator configures the IP on a Node


class EgressSpec(msgspec.Struct, rename="camel", omit_defaults=True):
    applied_to: AppliedTo = msgspec.field(default_factory=AppliedTo)
    egress_ip: str = msgspec.field(default="", name="egressIP")
    external_ip_pool: str = msgspec.field(default="", name="externalIPPool")
    bandwidth: Bandwidth | None = None
    egress_ips: tuple[str, ...] | None = msgspec.field(default=None, name="egressIPs")
    external_ip_pools: tuple[str, ...] | None = msgspec.field(default=None, name="externalIPPools")
    destinations: tuple[IPBlock, ...] | None = None
    strict_enforcement: bool = False

    @property
    def has_lists(self) -> bool:
        """Whether the addresses are in ``egressIPs`` and ``externalIPPools``, not in the singular fields."""
        return bool(self.egress_ips or self.external_ip_pools)

    @property
    def is_basic(self) -> bool:
        """Whether the spec uses only the fields that Antrea v2.7 implements."""
        return not (self.has_lists or self.destinations or self.strict_enforcement)

    @property
    def addresses(self) -> tuple[Address, ...]:
        """All addresses, at least one. The entries of the two lists are paired by index."""
        ips, pools = self.egress_ips or (self.egress_ip,), self.external_ip_pools or (self.external_ip_pool,)
        return tuple(Address(*pair) for pair in zip_longest(ips, pools, fillvalue=""))


class Assignment(msgspec.Struct, frozen=True, gc=False, rename="camel", omit_defaults=True):
    """An Egress IP with the Node that holds it, or with the reason why none does."""

    egress_ip: str = msgspec.field(default="", name="egressIP")
    egress_node: str = ""
    message: str = ""


class EgressStatus(msgspec.Struct, rename="camel"):
    """The Egress IP and the node that holds it. Both are empty while it is unassigned.

    For an Egress with lists, they repeat the first of ``assignments`` that has a Node. Only such an Egress
    has ``assignments``, which agents write, and the two lists of IPs, which the controller writes.
    """

    egress_node: str = ""
    egress_ip: str = msgspec.field(default="", name="egressIP")
    conditions: tuple[Condition, ...] | None = None
    assignments: tuple[Assignment, ...] | None = None
    allocated_ips: tuple[str, ...] | None = msgspec.field(default=None, name="allocatedIPs")
    cloud_refused_ips: tuple[str, ...] | None = msgspec.field(default=None, name="cloudRefusedIPs")

    def assignment(self, ip: str) -> Assignment:
        """Return the state of an IP, given as it is written in the spec."""
        if self.egress_ip == ip:
            return Assignment(ip, self.egress_node)
        return next((each for each in self.assignments or () if each.egress_ip == ip), Assignment(ip))

    def is_refused(self, address: Address) -> bool:
        """Return whether the controller has failed to allocate the address, so that it must not be used."""
        failed = any(each.type == "IPAllocated" and each.status == "False" for each in self.conditions or ())
        return failed and bool(address.pool) and address.ip not in (self.allocated_ips or ())


class Egress(msgspec.Struct, omit_defaults=True):
    metadata: TimestampedMeta = msgspec.field(default_factory=TimestampedMeta)
    spec: EgressSpec = msgspec.field(default_factory=EgressSpec)
    status: EgressStatus | None = None


class IPRange(msgspec.Struct, gc=False, omit_defaults=True):
    """A pool's IP range: either ``cidr``, or ``start`` and ``end``. `apis.ippools` parses it."""

    cidr: str = ""
    start: str = ""
    end: str = ""


class SubnetInfo(msgspec.Struct, gc=False, rename="camel", omit_defaults=True):
    """The subnet of a pool's IPs, if it differs from the nodes' subnet. VLAN 0 means untagged."""

    gateway: str = ""
    prefix_length: int = 0
    vlan: int = 0


class ExternalIPPoolSpec(msgspec.Struct, rename="camel", omit_defaults=True):
    """An ExternalIPPool's spec. Its IPs can be assigned to the nodes that ``node_selector`` selects."""

    ip_ranges: tuple[IPRange, ...] | None = None
    subnet_info: SubnetInfo | None = None
    node_selector: LabelSelector = msgspec.field(default_factory=LabelSelector)


class Usage(msgspec.Struct, gc=False):
    """The pool's total and allocated numbers of addresses."""

    total: int = 0
    used: int = 0


class ExternalIPPoolStatus(msgspec.Struct, gc=False):
    usage: Usage = msgspec.field(default_factory=Usage)


class ExternalIPPool(msgspec.Struct, omit_defaults=True):
    metadata: ObjectMeta = msgspec.field(default_factory=ObjectMeta)
    spec: ExternalIPPoolSpec = msgspec.field(default_factory=ExternalIPPoolSpec)
    status: ExternalIPPoolStatus | None = None

"""Egress and ExternalIPPool of crd.antrea.io/v1beta1, which set the source IP of traffic leaving the cluster.

As in policies, a selector of None is unset and an empty one selects everything.
"""

from __future__ import annotations

import msgspec

from apis.kubernetes.meta import Condition, ObjectMeta, TimestampedMeta
from apis.labels import LabelSelector


class AppliedTo(msgspec.Struct, rename="camel", omit_defaults=True):
    """The Pods of an Egress, in all Namespaces by default. Without any selector it selects none."""

    pod_selector: LabelSelector | None = None
    namespace_selector: LabelSelector | None = None


class Bandwidth(msgspec.Struct, gc=False, omit_defaults=True):
    """A rate in bits per second and a burst in bits, as Kubernetes quantities."""

    rate: str = ""
    burst: str = ""


class EgressSpec(msgspec.Struct, rename="camel", omit_defaults=True):
    applied_to: AppliedTo = msgspec.field(default_factory=AppliedTo)
    egress_ip: str = msgspec.field(default="", name="egressIP")
    external_ip_pool: str = msgspec.field(default="", name="externalIPPool")
    bandwidth: Bandwidth | None = None


class EgressStatus(msgspec.Struct, rename="camel"):
    """The Egress IP and the node that holds it. Both are empty while it is unassigned."""

    egress_node: str = ""
    egress_ip: str = msgspec.field(default="", name="egressIP")
    conditions: tuple[Condition, ...] | None = None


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

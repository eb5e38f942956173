"""Policies of policy.networking.k8s.io, which are for the whole cluster.

ClusterNetworkPolicy (v1alpha2) stands in one of two tiers. AdminNetworkPolicy and BaselineAdminNetworkPolicy
(v1alpha1) are its forerunners, one for each tier. One set of structs reads them: a field that a kind lacks is
not set there. Of a peer or a port exactly one field is set; none means that the object is of a newer version,
with a field that is not known here.
"""

from __future__ import annotations

from typing import ClassVar

import msgspec

from apis.kubernetes.enforcement import PolicyMeta
from apis.kubernetes.meta import Condition
from apis.labels import LabelSelector


class NamespacedPod(msgspec.Struct, rename="camel"):
    """Pods by their own labels and those of their namespaces."""

    namespace_selector: LabelSelector = msgspec.field(default_factory=LabelSelector)
    pod_selector: LabelSelector = msgspec.field(default_factory=LabelSelector)


class Subject(msgspec.Struct):
    """To whom a policy applies."""

    namespaces: LabelSelector | None = None
    pods: NamespacedPod | None = None


class Peer(Subject, rename="camel"):
    """Who is at the other end. What is not a pod can only be where traffic goes to."""

    nodes: LabelSelector | None = None
    networks: tuple[str, ...] | None = None
    domain_names: tuple[str, ...] | None = None


class PortRange(msgspec.Struct):
    """``protocol`` is said here by v1alpha1 only."""

    start: int
    end: int
    protocol: str = "TCP"


class PortNumber(msgspec.Struct):
    port: int
    protocol: str = "TCP"


class Port(msgspec.Struct, rename="camel"):
    """An entry of ``ports`` (v1alpha1). A named port has any protocol."""

    port_number: PortNumber | None = None
    port_range: PortRange | None = None
    named_port: str | None = None


class DestinationPort(msgspec.Struct):
    number: int | None = None
    range: PortRange | None = None


class Transport(msgspec.Struct, rename="camel"):
    """What is demanded of a transport protocol; nothing: all of its ports."""

    destination_port: DestinationPort | None = None


class Protocol(msgspec.Struct, rename="camel"):
    """An entry of ``protocols`` (v1alpha2). A named port has any protocol."""

    tcp: Transport | None = None
    udp: Transport | None = None
    sctp: Transport | None = None
    destination_named_port: str = ""


class Rule(msgspec.Struct):
    """One rule of either direction: ``from`` in ingress rules, ``to`` in egress rules."""

    action: str = ""
    name: str = ""
    from_: tuple[Peer, ...] | None = msgspec.field(default=None, name="from")
    to: tuple[Peer, ...] | None = None
    protocols: tuple[Protocol, ...] | None = None
    ports: tuple[Port, ...] | None = None


class Spec(msgspec.Struct):
    """``tier`` is said by v1alpha2 only: Admin or Baseline."""

    subject: Subject = msgspec.field(default_factory=Subject)
    tier: str = ""
    priority: int = 0
    ingress: tuple[Rule, ...] | None = None
    egress: tuple[Rule, ...] | None = None


class Status(msgspec.Struct):
    conditions: tuple[Condition, ...] | None = None


class ClusterPolicy(msgspec.Struct):
    """What the three kinds have in common. ``reference`` is the type by which Antrea's API names the kind,
    ``noun`` what it is called in a sentence."""

    reference: ClassVar[str]
    noun: ClassVar[str]

    metadata: PolicyMeta = msgspec.field(default_factory=PolicyMeta)
    spec: Spec = msgspec.field(default_factory=Spec)
    status: Status | None = None


class ClusterNetworkPolicy(ClusterPolicy):
    """Antrea has a kind of this name, too."""

    reference = "K8sClusterNetworkPolicy"
    noun = "Kubernetes ClusterNetworkPolicy"


class AdminNetworkPolicy(ClusterPolicy):
    reference = noun = "AdminNetworkPolicy"


class BaselineAdminNetworkPolicy(ClusterPolicy):
    """There is one, called default, and it has no priority."""

    reference = noun = "BaselineAdminNetworkPolicy"

"""Types for the cluster-scoped policies of policy.networking.k8s.io.

ClusterNetworkPolicy (v1alpha2) belongs to one of two tiers. AdminNetworkPolicy and BaselineAdminNetworkPolicy
(v1alpha1) are its predecessors, one for each tier. All three share one set of structs. A peer or port has
exactly one field set; if none is, it uses a field from a newer API version.
"""

from __future__ import annotations

from typing import ClassVar

import msgspec

from apis.kubernetes.enforcement import PolicyMeta
from apis.kubernetes.meta import Condition
from apis.labels import LabelSelector


class NamespacedPod(msgspec.Struct, rename="camel"):
    """Selects Pods by a Pod selector and a Namespace selector."""

    namespace_selector: LabelSelector = msgspec.field(default_factory=LabelSelector)
    pod_selector: LabelSelector = msgspec.field(default_factory=LabelSelector)


class Subject(msgspec.Struct):
    """The Pods that a policy applies to."""

    namespaces: LabelSelector | None = None
    pods: NamespacedPod | None = None


class Peer(Subject, rename="camel"):
    """A rule's peer. Peers other than Pods are valid only in egress rules."""

    nodes: LabelSelector | None = None
    networks: tuple[str, ...] | None = None
    domain_names: tuple[str, ...] | None = None


class PortRange(msgspec.Struct):
    """A port range. Only v1alpha1 sets ``protocol`` here."""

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
    """A match on one transport protocol. Without a destination port it matches all ports."""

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
    """A policy's spec. Only v1alpha2 has ``tier``: Admin or Baseline."""

    subject: Subject = msgspec.field(default_factory=Subject)
    tier: str = ""
    priority: int = 0
    ingress: tuple[Rule, ...] | None = None
    egress: tuple[Rule, ...] | None = None


class Status(msgspec.Struct):
    conditions: tuple[Condition, ...] | None = None


class ClusterPolicy(msgspec.Struct):
    """The base class of ClusterNetworkPolicy, AdminNetworkPolicy and BaselineAdminNetworkPolicy.

    ``reference`` is the kind's ``sourceRef.type`` in the control plane API; ``noun`` is its name in messages.
    """

    reference: ClassVar[str]
    noun: ClassVar[str]

    metadata: PolicyMeta = msgspec.field(default_factory=PolicyMeta)
    spec: Spec = msgspec.field(default_factory=Spec)
    status: Status | None = None


class ClusterNetworkPolicy(ClusterPolicy):
    """The Kubernetes ClusterNetworkPolicy, not Antrea's kind of the same name."""

    reference = "K8sClusterNetworkPolicy"
    noun = "Kubernetes ClusterNetworkPolicy"


class AdminNetworkPolicy(ClusterPolicy):
    reference = noun = "AdminNetworkPolicy"


class BaselineAdminNetworkPolicy(ClusterPolicy):
    """The cluster's single baseline policy. It is named default and has no priority."""

    reference = noun = "BaselineAdminNetworkPolicy"

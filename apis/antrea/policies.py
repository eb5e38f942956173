"""ClusterNetworkPolicy and NetworkPolicy of crd.antrea.io/v1beta1, in one set of structs.

The two differ in what their schemas allow, not in what a field means: a field that one of them lacks is not
set there. None and empty differ as in Kubernetes' own policies (apis.kubernetes.networking): a selector of
None is not set, an empty one selects everything.
"""

from __future__ import annotations

import msgspec

from apis.kubernetes.enforcement import PolicyMeta
from apis.kubernetes.meta import Condition
from apis.kubernetes.networking import IPBlock, NetworkPolicyPort
from apis.labels import LabelSelector


class NamespacedName(msgspec.Struct, gc=False, omit_defaults=True):
    """A reference to a ServiceAccount or a Service."""

    name: str = ""
    namespace: str = ""


class ScopedService(NamespacedName):
    """An entry of ``toServices``."""

    scope: str = ""


class AppliedTo(msgspec.Struct, rename="camel", omit_defaults=True):
    """An ``appliedTo`` entry of a policy or rule."""

    pod_selector: LabelSelector | None = None
    namespace_selector: LabelSelector | None = None
    external_entity_selector: LabelSelector | None = None
    node_selector: LabelSelector | None = None
    group: str = ""
    service_account: NamespacedName | None = None
    service: NamespacedName | None = None


class PeerNamespaces(msgspec.Struct, rename="camel", omit_defaults=True):
    """Selects a peer's Namespaces relative to that of the policy's target."""

    match: str = ""
    same_labels: tuple[str, ...] | None = None


class Peer(msgspec.Struct, rename="camel", omit_defaults=True):
    """A ``from`` or ``to`` entry of a rule."""

    ip_block: IPBlock | None = None
    pod_selector: LabelSelector | None = None
    namespace_selector: LabelSelector | None = None
    namespaces: PeerNamespaces | None = None
    external_entity_selector: LabelSelector | None = None
    group: str = ""
    fqdn: str = ""
    service_account: NamespacedName | None = None
    node_selector: LabelSelector | None = None
    scope: str = ""

    @property
    def selects_other_clusters(self) -> bool:
        """Whether it selects Pods by label in the whole ClusterSet, if it is an ingress peer."""
        local = (self.ip_block, self.external_entity_selector, self.service_account, self.node_selector)
        return self.scope == "ClusterSet" and not (self.group or self.fqdn or any(local))


class Port(NetworkPolicyPort):
    """A Kubernetes NetworkPolicyPort with an optional source port range."""

    source_port: int | None = None
    source_end_port: int | None = None


class ICMP(msgspec.Struct, rename="camel", omit_defaults=True):
    icmp_type: int | None = None
    icmp_code: int | None = None


class IGMP(msgspec.Struct, rename="camel", omit_defaults=True):
    igmp_type: int | None = None
    group_address: str = ""


class Protocol(msgspec.Struct, omit_defaults=True):
    """A ``protocols`` entry of a rule, which matches ICMP or IGMP."""

    icmp: ICMP | None = None
    igmp: IGMP | None = None


class HTTP(msgspec.Struct, omit_defaults=True):
    host: str = ""
    method: str = ""
    path: str = ""


class TLS(msgspec.Struct, omit_defaults=True):
    sni: str = ""


class Layer7(msgspec.Struct, omit_defaults=True):
    """An ``l7Protocols`` entry."""

    http: HTTP | None = None
    tls: TLS | None = None


class Rule(msgspec.Struct, rename="camel", omit_defaults=True):
    """One rule of either direction: ``from`` in ingress rules, ``to`` and ``toServices`` in egress rules."""

    action: str | None = None
    ports: tuple[Port, ...] | None = None
    protocols: tuple[Protocol, ...] | None = None
    layer7: tuple[Layer7, ...] | None = msgspec.field(default=None, name="l7Protocols")
    from_: tuple[Peer, ...] | None = msgspec.field(default=None, name="from")
    to: tuple[Peer, ...] | None = None
    to_services: tuple[ScopedService, ...] | None = None
    name: str = ""
    enable_logging: bool = False
    log_label: str = ""
    applied_to: tuple[AppliedTo, ...] | None = None


class PolicySpec(msgspec.Struct, rename="camel", omit_defaults=True):
    tier: str = ""
    priority: float = 0
    applied_to: tuple[AppliedTo, ...] | None = None
    ingress: tuple[Rule, ...] | None = None
    egress: tuple[Rule, ...] | None = None


class PolicyStatus(msgspec.Struct, rename="camel"):
    """A policy's realization status. The counts are of Nodes."""

    phase: str = ""
    observed_generation: int = 0
    current_nodes_realized: int = 0
    desired_nodes_realized: int = 0
    conditions: tuple[Condition, ...] | None = None


class AntreaPolicy(msgspec.Struct, omit_defaults=True):
    """An Antrea NetworkPolicy, or a ClusterNetworkPolicy if it has no Namespace."""

    metadata: PolicyMeta = msgspec.field(default_factory=PolicyMeta)
    spec: PolicySpec = msgspec.field(default_factory=PolicySpec)
    status: PolicyStatus | None = None

"""Decode BGPPolicies and the local Node, and select the Node's effective policy."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated

import msgspec
from msgspec import Meta, Struct, field

from agent.core.nodes.objects import LEAVING_TAINT
from apis.kubernetes.nodes import Taint
from apis.labels import LabelSelector, from_label_selector
from client.events import Subject

ROUTER_ID_ANNOTATION = "node.antrea.io/bgp-router-id"
CORDON_TAINT = "node.kubernetes.io/unschedulable"

ASN = Annotated[int, Meta(ge=1, le=2**32 - 2)]
UInt8 = Annotated[int, Meta(ge=1, le=255)]
UInt16 = Annotated[int, Meta(ge=1, le=65535)]


class BFD(Struct, frozen=True, rename="camel"):
    enabled: bool = False
    min_receive_interval_milliseconds: UInt16 = 300
    min_transmit_interval_milliseconds: UInt16 = 300
    detection_multiplier: UInt8 = 3


class Peer(Struct, frozen=True, rename="camel"):
    address: str
    asn: ASN
    port: UInt16 = 179
    multihop_ttl: UInt8 = field(default=1, name="multihopTTL")
    graceful_restart_enabled: bool = True
    graceful_restart_time_seconds: UInt16 = 120
    hold_time_seconds: Annotated[int, Meta(ge=3, le=65535)] = 90
    keepalive_interval_seconds: UInt16 | None = None
    # Short, because a Node that returns gets its Egress IPs back at once, and must advertise them.
    connect_retry_seconds: UInt16 = 5
    idle_hold_time_after_reset_seconds: UInt16 = 2
    bfd: BFD = field(default_factory=BFD)


class Confederation(Struct, frozen=True):
    identifier: ASN | None = None
    members: tuple[ASN, ...] = field(default=(), name="memberASNs")


class ServiceAdvertisement(Struct, frozen=True, rename="camel"):
    ip_types: frozenset[str] = frozenset()


class Advertisements(Struct, frozen=True):
    service: ServiceAdvertisement = field(default_factory=ServiceAdvertisement)
    pod: dict[str, object] | None = None
    egress: dict[str, object] | None = None


class Toleration(Taint, frozen=True):
    operator: str = "Equal"

    def tolerates(self, taint: Taint) -> bool:
        if self.effect not in ("", taint.effect):
            return False
        if self.operator == "Exists":
            return self.key in ("", taint.key)
        return (self.key, self.value) == (taint.key, taint.value)


class DrainOnTaints(Struct, frozen=True):
    enabled: bool
    tolerations: tuple[Toleration, ...] = ()


class Spec(Struct, frozen=True, rename="camel"):
    node_selector: LabelSelector
    local_asn: ASN = field(name="localASN")
    listen_port: UInt16 = 179
    confederation: Confederation = field(default_factory=Confederation)
    advertisements: Advertisements = field(default_factory=Advertisements)
    bgp_peers: tuple[Peer, ...] = ()
    drain_on_taints: DrainOnTaints | None = None


class _Metadata(Struct, frozen=True, rename="camel"):
    name: str
    uid: str = ""
    creation_timestamp: str | None = None
    labels: dict[str, str] | None = None
    annotations: dict[str, str] | None = None


class Policy(Struct, frozen=True):
    metadata: _Metadata
    spec: Spec

    @property
    def subject(self) -> Subject:
        return Subject("crd.antrea.io/v1alpha1", "BGPPolicy", self.metadata.name, self.metadata.uid)

    def selects(self, node_labels: dict[str, str]) -> bool:
        """Return whether the policy selects a Node. Raises ValueError if the selector is invalid."""
        selector = from_label_selector(self.spec.node_selector, "spec.nodeSelector")
        return selector is not None and selector.matches(node_labels)


class _NodeSpec(Struct, frozen=True):
    unschedulable: bool | None = None
    taints: tuple[Taint, ...] | None = None


class Node(Struct, frozen=True):
    metadata: _Metadata
    spec: _NodeSpec = field(default_factory=_NodeSpec)

    def is_draining(self, drain: DrainOnTaints | None) -> bool:
        """Return whether the Node's taints call for withdrawing its Service routes."""
        taints = [taint for taint in self.spec.taints or () if taint.effect != "PreferNoSchedule"]
        if self.spec.unschedulable:  # Kubernetes adds the taint a moment later
            taints.append(Taint(CORDON_TAINT, effect="NoSchedule"))
        if drain is None:
            return any(taint.key in (CORDON_TAINT, LEAVING_TAINT) for taint in taints)
        tolerated = (any(each.tolerates(taint) for each in drain.tolerations) for taint in taints)
        return drain.enabled and not all(tolerated)


def read_node(raw: bytes | msgspec.Raw) -> Node:
    return msgspec.json.decode(raw, type=Node)


def read_policy(raw: bytes | msgspec.Raw) -> Policy:
    """Decode a BGPPolicy. Raises ValueError or DecodeError."""
    policy = msgspec.json.decode(raw, type=Policy)
    policy.selects({})  # validates the selector
    return policy


def oldest_first(policies: Iterable[Policy]) -> list[Policy]:
    """Return the policies in order of precedence. The name breaks ties."""
    return sorted(policies, key=lambda each: (each.metadata.creation_timestamp or "", each.metadata.name))


def advertise_egress(policies: Iterable[Policy]) -> bool:
    """Whether any of the policies advertises Egress IPs."""
    return any(policy.spec.advertisements.egress is not None for policy in policies)


def effective_policy(policies: Iterable[Policy], node: Node) -> Policy | None:
    """Return the oldest policy that selects the Node."""
    return next((each for each in oldest_first(policies) if each.selects(node.metadata.labels or {})), None)

"""The objects that policies with ``scope: ClusterSet`` depend on: label identities and connected clusters."""

from __future__ import annotations

import sys
from ipaddress import IPv4Address, IPv4Network, ip_address
from typing import Final, NamedTuple

import msgspec

from apis.kubernetes.codec import Codec
from apis.kubernetes.meta import AnnotatedMeta
from apis.multicluster import details, guarded, names
from apis.multicluster.identities import MAX_ID

NAMESPACE_NAME: Final = "kubernetes.io/metadata.name"
MAX_LABEL_LENGTH: Final = 16 * 1024  # a Pod with a longer normalized label has no identity
NO_TUNNEL: Final = "NoTunnel"  # the reason of a ClusterInfoImport's condition Reachable


class IdentitySpec(msgspec.Struct, frozen=True, gc=False):
    label: str = ""
    id: int = 0

    @property
    def is_valid(self) -> bool:
        return 0 < self.id <= MAX_ID and is_label(self.label)


class LabelIdentity(msgspec.Struct, gc=False):
    metadata: AnnotatedMeta
    spec: IdentitySpec = IdentitySpec()


def is_label(text: str) -> bool:
    """Return whether the text is a normalized label within the length limit."""
    return len(text) <= MAX_LABEL_LENGTH and text.startswith("ns:") and "&pod:" in text


def split_label(label: str) -> tuple[str, str]:
    """Return the Namespace's and the Pod's part of a normalized label."""
    namespace, _, pod = label.removeprefix("ns:").partition("&pod:")
    return namespace, pod


def parse_labels(part: str) -> dict[str, str]:
    """Parse one part of a normalized label. Older versions of Antrea write ``<none>`` for no labels."""
    pairs = (each.partition("=") for each in part.split(","))
    return {sys.intern(key): sys.intern(value) for key, equals, value in pairs if equals}


class PeerCluster(NamedTuple):
    """Another member. ``nat_address`` is the source of all its packets if its gateway translates them."""

    id: str
    ranges: tuple[IPv4Network, ...]  # that are routed to it
    nat_address: str = ""

    @property
    def sources(self) -> tuple[IPv4Network, ...]:
        return (IPv4Network(self.nat_address),) if self.nat_address else self.ranges

    def has(self, ip: str) -> bool:
        address = ip_address(ip)
        return any(address in network for network in self.ranges)


class _Gateway(msgspec.Struct):
    ip: str = msgspec.field(name="gatewayIP", default="")


class _ClusterInfo(msgspec.Struct, rename="camel"):
    cluster_id: str = msgspec.field(name="clusterID", default="")
    service_cidr: str = msgspec.field(name="serviceCIDR", default="")
    pod_cidrs: tuple[str, ...] | None = msgspec.field(name="podCIDRs", default=None)
    gateway_infos: tuple[_Gateway, ...] | None = None
    wire_guard: dict[str, str] | None = None


class _Condition(msgspec.Struct):
    reason: str = ""


class _Status(msgspec.Struct):
    conditions: tuple[_Condition, ...] | None = None


class ClusterInfoImport(msgspec.Struct):
    metadata: AnnotatedMeta
    spec: _ClusterInfo = msgspec.field(default_factory=_ClusterInfo)
    status: _Status = msgspec.field(default_factory=_Status)

    def disconnected(self) -> PeerCluster | None:
        """Return a cluster to which no tunnel leads, with the ranges that agents drop, or None."""
        annotations = self.metadata.annotations or {}
        reasons = [each.reason for each in self.status.conditions or ()]
        if annotations.get(names.PATH) != names.REFUSED and NO_TUNNEL not in reasons:
            return None
        try:
            return PeerCluster(self.spec.cluster_id, guarded.decode(annotations))
        except ValueError:
            return None

    def peer(self) -> PeerCluster | None:
        """Return the cluster, or None if agents exchange no traffic with it: it is refused or invalid."""
        spec, annotations = self.spec, self.metadata.annotations or {}
        path = annotations.get(names.PATH, names.TRANSLATED)
        try:
            if path == names.DIRECT and (found := details.cluster_details(annotations)):
                return PeerCluster(spec.cluster_id, tuple(map(IPv4Network, found.pod_cidrs)))
            if path != names.TRANSLATED or not spec.gateway_infos:
                return None
            cidrs = (spec.service_cidr, *filter(None, (spec.pod_cidrs or ())[: details.MAX_POD_CIDRS]))
            ranges = tuple(IPv4Network(cidr, strict=False) for cidr in cidrs)
            encrypted = (spec.wire_guard or {}).get("publicKey")
            source = ranges[0].network_address if encrypted else IPv4Address(spec.gateway_infos[0].ip)
        except ValueError:
            return None
        return PeerCluster(spec.cluster_id, ranges, str(source))


LABEL_IDENTITIES: Final = Codec("LabelIdentity", LabelIdentity)
CLUSTER_INFO_IMPORTS: Final = Codec("ClusterInfoImport", ClusterInfoImport)

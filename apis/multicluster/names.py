"""The names, labels, annotations and finalizers of multi-cluster objects."""

from __future__ import annotations

import hashlib
import re

from apis.multicluster.identities import label_hash

CONTROLLER = "antrea-mc-controller"
MEMBER_ROLE = "antrea-mc-member-cluster-role"
LEADER_NAMESPACE, MEMBER_NAMESPACE = "antrea-multicluster", "kube-system"  # the manifests' defaults
DERIVED_PREFIX = "antrea-mc-"

# spec.kind of ResourceExports and ResourceImports.
KIND_SERVICE = "Service"
KIND_SERVICE_IMPORT = "ServiceImport"
KIND_ENDPOINTS = "Endpoints"
KIND_CLUSTER_INFO = "ClusterInfo"
KIND_LABEL_IDENTITY = "LabelIdentity"
KIND_POLICY = "AntreaClusterNetworkPolicy"

# Labels of ResourceExports.
SOURCE_CLUSTER_ID = "sourceClusterID"
SOURCE_KIND = "sourceKind"
SOURCE_NAME = "sourceName"
SOURCE_NAMESPACE = "sourceNamespace"

# Labels of imported EndpointSlices.
MCS_SERVICE_NAME = "multicluster.kubernetes.io/service-name"
MCS_SOURCE_CLUSTER = "multicluster.kubernetes.io/source-cluster"

EXPORT_FINALIZER = "resourceexport.antrea.io/finalizer"
EXPORT_FINALIZERS = (EXPORT_FINALIZER, "resourceexport.finalizers.antrea.io")  # with its former name

# Antrea's annotations, and the objects that have them.
PREFIX = "multicluster.antrea.io/"
HEARTBEAT = "touch-ts"  # MemberClusterAnnounce
GATEWAY = PREFIX + "gateway"  # Node
GATEWAY_IP = PREFIX + "gateway-ip"  # Node
IMPORTED_SERVICE = PREFIX + "imported-service"  # derived Service
IMPORTED_ACNP = PREFIX + "imported-acnp"  # replicated ClusterNetworkPolicy
CLUSTER_ID = PREFIX + "cluster-id"  # a member's ServiceAccount in the leader
CREATED_BY_ANTCTL = PREFIX + "created-by-antctl"

# Annotations that Antrea ignores. multicluster/README.md describes them.
ELECTED = PREFIX + "elected"  # Gateway
GATEWAY_REPORT = PREFIX + "gateway-report"  # Gateway
CLUSTER_DETAILS = PREFIX + "cluster-details"  # ClusterInfo export and ClusterInfoImport
PATH = PREFIX + "path"  # ClusterInfoImport
AFFINITY = PREFIX + "affinity"  # ServiceExport or ServiceImport
UNUSABLE_PATHS = PREFIX + "unusable-paths"  # ClusterInfo export
SERVICE_DETAILS = PREFIX + "service-details"  # Service export
POD_ENDPOINTS = PREFIX + "pod-endpoints"  # Endpoints export
TERMINATING_ENDPOINTS = PREFIX + "terminating-endpoints"  # Endpoints export
EXPORTED_KEYS = PREFIX + "exported-keys"  # ServiceImport
INACTIVE_ENDPOINTS = PREFIX + "inactive-endpoints"  # imported EndpointSlice

# Values of PATH. An absent annotation means TRANSLATED.
DIRECT, TRANSLATED, REFUSED = "direct", "translated", "refused"

_DNS_LABEL = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")


def is_dns_label(text: str) -> bool:
    return _DNS_LABEL.fullmatch(text) is not None


def cluster_ids_conflict(one: str, other: str) -> bool:
    """Return whether two different IDs, such as east and east-1, could yield the same export name."""
    return one.startswith(f"{other}-") or other.startswith(f"{one}-")


def announce_name(cluster_id: str) -> str:
    return f"member-announce-from-{cluster_id}"


def announce_finalizer(cluster_id: str) -> str:
    return f"memberclusterannounce.finalizer.antrea.io/{cluster_id}"


def import_name(namespace: str, name: str, kind: str) -> str:
    """Return the ResourceImport's name for exports of kind Service, Endpoints or KIND_POLICY."""
    return "-".join(filter(None, (namespace, name, kind.lower())))


def export_name(cluster_id: str, namespace: str, name: str, kind: str) -> str:
    """Return the name of a Service or Endpoints export."""
    return f"{cluster_id}-{import_name(namespace, name, kind)}"


def cluster_info_name(cluster_id: str) -> str:
    return f"{cluster_id}-clusterinfo"


def identity_export_name(cluster_id: str, label: str) -> str:
    return f"{cluster_id}-{label_hash(label)}"


def derived_name(name: str) -> str:
    """Return the name of an imported Service. One that would exceed 63 characters ends in a hash."""
    derived = DERIVED_PREFIX + name
    if len(derived) <= 63:
        return derived
    return f"{derived[:52]}-{hashlib.sha256(name.encode()).hexdigest()[:10]}"

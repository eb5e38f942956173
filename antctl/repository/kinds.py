"""The kinds of objects that decide about connections, and how each gets into the computation."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from apis.antrea import codec as antrea
from apis.kubernetes import codec as kubernetes
from apis.kubernetes.codec import Codec
from client import resources
from client.resources import Resource
from computation.graph import Graph


class Kind(NamedTuple):
    """A kind that what-if reads. ``words`` are its command-line names, and ``gate`` its feature
    gate, if any.
    """

    name: str
    resource: Resource
    codec: Codec[Any]
    add: Callable[[Graph, Any], object]
    words: tuple[str, ...]
    namespaced: bool = True
    gate: str = ""
    strict: bool = False  # whether its codec knows each field of a spec

    @property
    def group(self) -> str:
        return self.resource.group


ANTREA: Final = "AntreaPolicy"

KINDS: Final = (
    Kind("Namespace", resources.NAMESPACES, kubernetes.NAMESPACES, Graph.upsert_namespace,
         ("namespace", "ns"), namespaced=False),
    Kind("Node", resources.NODES, kubernetes.NODES, Graph.upsert_node,
         ("node",), namespaced=False),
    Kind("Service", resources.SERVICES, kubernetes.SERVICES, Graph.upsert_service,
         ("service", "svc")),
    Kind("Pod", resources.PODS, kubernetes.PODS, Graph.upsert_pod, ("pod", "po")),
    Kind("Tier", resources.TIERS, antrea.TIERS, Graph.upsert_tier, ("tier",), namespaced=False, gate=ANTREA),
    Kind("ClusterGroup", resources.CLUSTER_GROUPS, antrea.CLUSTER_GROUPS, Graph.upsert_group,
         ("clustergroup", "cg"), namespaced=False, gate=ANTREA, strict=True),
    Kind("Group", resources.GROUPS, antrea.GROUPS, Graph.upsert_group, ("group", "grp"), gate=ANTREA,
         strict=True),
    Kind("ExternalEntity", resources.EXTERNAL_ENTITIES, antrea.EXTERNAL_ENTITIES,
         Graph.upsert_external_entity, ("externalentity", "ee"), gate=ANTREA),
    Kind("NetworkPolicy", resources.NETWORK_POLICIES, kubernetes.NETWORK_POLICIES,
         Graph.upsert_network_policy, ("networkpolicy", "netpol"), strict=True),
    Kind("ClusterNetworkPolicy", resources.CLUSTER_POLICIES, antrea.CLUSTER_POLICIES,
         Graph.upsert_antrea_policy, ("clusternetworkpolicy", "acnp"), namespaced=False, gate=ANTREA,
         strict=True),
    Kind("NetworkPolicy", resources.POLICIES, antrea.POLICIES, Graph.upsert_antrea_policy,
         ("antreanetworkpolicy", "annp"), gate=ANTREA, strict=True),
    Kind("ClusterNetworkPolicy", resources.CLUSTER_NETWORK_POLICIES, kubernetes.CLUSTER_POLICIES,
         Graph.upsert_cluster_policy, ("cnp",), namespaced=False, gate="ClusterNetworkPolicy", strict=True),
    Kind("AdminNetworkPolicy", resources.ADMIN_NETWORK_POLICIES, kubernetes.ADMIN_POLICIES,
         Graph.upsert_cluster_policy, ("anp", "adminnetworkpolicy"), namespaced=False,
         gate="AdminNetworkPolicy", strict=True),
    Kind("BaselineAdminNetworkPolicy", resources.BASELINE_ADMIN_NETWORK_POLICIES,
         kubernetes.BASELINE_ADMIN_POLICIES, Graph.upsert_cluster_policy,
         ("banp", "baselineadminnetworkpolicy"), namespaced=False, gate="AdminNetworkPolicy", strict=True),
)  # fmt: skip

WORDS: Final = {word: kind for kind in KINDS for word in kind.words}
BY_NAME: Final = {(kind.group, kind.name): kind for kind in KINDS}
# The kinds of policy, by the type in a computed policy's source reference.
BY_SOURCE_TYPE: Final = {
    "K8sNetworkPolicy": WORDS["netpol"],
    "AntreaClusterNetworkPolicy": WORDS["acnp"],
    "AntreaNetworkPolicy": WORDS["annp"],
    "K8sClusterNetworkPolicy": WORDS["cnp"],
    "AdminNetworkPolicy": WORDS["anp"],
    "BaselineAdminNetworkPolicy": WORDS["banp"],
}
PODS, NAMESPACES, TIERS = WORDS["pod"], WORDS["namespace"], WORDS["tier"]

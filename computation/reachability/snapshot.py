"""Compute the policies of one set of objects, with the values that a cluster would fill in."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from typing import Any, Final

from msgspec.structs import replace

from apis.antrea.externals import ExternalEntity
from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from apis.antrea.tiers import BUILT_IN, Tier, TierSpec
from apis.kubernetes.clusterpolicies import (
    AdminNetworkPolicy,
    BaselineAdminNetworkPolicy,
    ClusterNetworkPolicy,
)
from apis.kubernetes.core import Namespace, NamespaceMeta, Node, Pod, PodIP, Service
from apis.kubernetes.meta import ObjectMeta
from apis.kubernetes.networking import NetworkPolicy
from computation.errors import MalformedObject
from computation.graph import Graph
from computation.pods import ENDED
from computation.policies import Policy
from computation.reachability.ends import End, Traffic
from computation.reachability.state import Key, State

ObjectKey = tuple[type, str, str]  # struct, namespace, name

NAME_LABEL: Final = "kubernetes.io/metadata.name"
UNKNOWN_NODE: Final = "(not known)"
UNKNOWN_IPV4: Final = (PodIP("0.0.0.0"),)
ANY_PORT: Final = (Traffic(),)

UPSERT: Final[dict[type, Callable[[Graph, Any], MalformedObject | None]]] = {
    Namespace: Graph.upsert_namespace,
    Node: Graph.upsert_node,
    Service: Graph.upsert_service,
    Pod: Graph.upsert_pod,
    Tier: Graph.upsert_tier,
    Group: Graph.upsert_group,
    ExternalEntity: Graph.upsert_external_entity,
    NetworkPolicy: Graph.upsert_network_policy,
    AntreaPolicy: Graph.upsert_antrea_policy,
    ClusterNetworkPolicy: Graph.upsert_cluster_policy,
    AdminNetworkPolicy: Graph.upsert_cluster_policy,
    BaselineAdminNetworkPolicy: Graph.upsert_cluster_policy,
}


def key_of(value: Any) -> ObjectKey:
    return type(value), value.metadata.namespace, value.metadata.name


def declared_ports(pod: Pod) -> tuple[Traffic, ...]:
    """Return the Pod's declared container ports, or "any port" if it declares none."""
    declared = {Traffic(port.protocol, port.container_port) for port in pod.spec.declared_ports()}
    return tuple(sorted(declared)) or ANY_PORT


class Snapshot:
    """The computed policies of a set of objects.

    ``malformed`` has the objects that are skipped or fail closed, as they do in the controller.
    """

    def __init__(self, objects: Iterable[Any]) -> None:
        self.objects = {key_of(each): _with_defaults(each) for each in objects}
        self.pods: dict[Key, Pod] = {key[1:]: each for key, each in self.objects.items() if key[0] is Pod}
        self.warnings: list[str] = []
        self.malformed: dict[ObjectKey, MalformedObject] = {}
        self.undefined_namespaces = sorted(
            name
            for name in {key[1] for key in self.objects}
            if name and (Namespace, "", name) not in self.objects
        )
        for name in self.undefined_namespaces:
            self.objects[Namespace, "", name] = _with_defaults(Namespace(NamespaceMeta(name)))
        for name, priority in BUILT_IN.items():
            self.objects.setdefault((Tier, "", name), Tier(ObjectMeta(name), TierSpec(priority)))
        self.namespaces: dict[str, Mapping[str, str]] = {
            key[2]: each.metadata.labels for key, each in self.objects.items() if key[0] is Namespace
        }
        self.assumed_namespaces: dict[str, Mapping[str, str]] = {}
        self.ip_versions = frozenset(
            6 if ":" in each.ip else 4 for pod in self.pods.values() for each in pod.status.pod_ips or ()
        )
        self.graph = self._compute()
        self.flush()
        self.state = State(self.graph)

    def _compute(self) -> Graph:
        graph = Graph(self.warnings.append, fail_closed=True)
        unknown = (
            tuple(PodIP("::" if each == 6 else "0.0.0.0") for each in sorted(self.ip_versions))
            or UNKNOWN_IPV4
        )
        for key, value in self.objects.items():
            try:
                if problem := UPSERT[key[0]](graph, _running(value, unknown) if key[0] is Pod else value):
                    self.malformed[key] = problem
            except MalformedObject as error:
                self.malformed[key] = error
        return graph

    def flush(self) -> bool:
        """Bring the graph up to date, and return whether anything has changed."""
        return sum(1 for _ in self.graph.flush()) > 0

    def assume_namespaces(self, labels: Mapping[str, Mapping[str, str]]) -> bool:
        """Add empty Namespaces to the graph, unless they exist. Return whether any policy has changed."""
        for name in labels.keys() - self.namespaces.keys():
            self.assumed_namespaces[name] = labels[name]
            self.graph.upsert_namespace(
                Namespace(NamespaceMeta(name, labels={NAME_LABEL: name, **labels[name]}))
            )
        return self.flush()

    def end(self, pod: Key) -> End | None:
        """Return the Pod as policies see it, or None if it is not in the Pod network."""
        return self.state.pod(pod)

    @cached_property
    def applied(self) -> dict[Policy, set[Key]]:
        """The Pods that each policy applies to. Policies that select no Pod are omitted."""
        found: dict[Policy, set[Key]] = {}
        for key in self.pods:
            endpoint = self.graph.pod(*key)
            if endpoint is not None and endpoint.address is not None:
                for selection in endpoint.label_set.selections:
                    for policy in selection.applied_to.policies if selection.applied_to else ():
                        if not policy.barred_by:
                            found.setdefault(policy, set()).add(key)
        return found


def _with_defaults(value: Any) -> Any:
    meta = value.metadata
    if isinstance(value, Namespace):
        return replace(value, metadata=replace(meta, labels={**(meta.labels or {}), NAME_LABEL: meta.name}))
    if isinstance(value, Pod):
        if value.spec.service_account_name:
            return value
        return replace(value, spec=replace(value.spec, service_account_name="default"))
    if not meta.uid:
        uid = f"{type(value).__name__}/{meta.namespace}/{meta.name}"
        value = replace(value, metadata=replace(meta, uid=uid))
    if isinstance(value, NetworkPolicy) and not value.spec.policy_types:
        types = ("Ingress", "Egress") if value.spec.egress else ("Ingress",)
        return replace(value, spec=replace(value.spec, policy_types=types))
    return value


def _running(pod: Pod, unknown: tuple[PodIP, ...]) -> Pod:
    """Give a Pod that has not started yet a placeholder Node and placeholder addresses."""
    if pod.spec.host_network or pod.status.phase in ENDED:
        return pod
    if not pod.status.pod_ips:
        pod = replace(pod, status=replace(pod.status, pod_ips=unknown))
    if not pod.spec.node_name:
        pod = replace(pod, spec=replace(pod.spec, node_name=UNKNOWN_NODE))
    return pod

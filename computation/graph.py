"""The policy computation: Kubernetes objects go in, and changes to policies and groups come out.

    pods ──▶ label sets ◀──▶ selections ◀── policies
                                 │             │
                                 ▼             ▼
              applied-to groups, address groups, policies ──▶ flush

Tiered policies (Antrea's and those of policy.networking.k8s.io; computation.native) can also select other
kinds (computation.populations) and user-defined groups (computation.unions). They are rebuilt whenever an
object that they refer to changes. Egresses select Pods as policies do (computation.egresses).

All calls are synchronous, in one thread. An input updates the graph at once, or defers long work.
`Graph.flush` then yields at most one change for each object that differs from its published version (see
computation.flushing for the one exception). The state never depends on the order of the inputs.

An input does the work of one object. `Graph.steps` is a flush that pauses every few milliseconds. During a
pause the caller may do other work, and all published versions remain readable.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Mapping
from typing import Final

from apis.antrea.egresses import Egress
from apis.antrea.externals import ExternalEntity
from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from apis.antrea.tiers import Tier
from apis.controlplane import wire
from apis.controlplane.records import Source
from apis.kubernetes.clusterpolicies import ClusterPolicy
from apis.kubernetes.core import Namespace as KubernetesNamespace
from apis.kubernetes.core import Node, Pod, Service
from apis.kubernetes.networking import NetworkPolicy
from apis.policy_subjects import ALLOWED_PEERS, Subject
from apis.record import Change
from computation import usage
from computation.egresses import Egresses
from computation.errors import MalformedObject
from computation.flushing import Pending, Step
from computation.groups import AddressGroup
from computation.namespaces import LabelSet, Namespace
from computation.native.members import GroupQueries
from computation.native.policies import NativePolicies, antrea_source
from computation.pods import Endpoint, labels_key, members, pod_labels, renamed
from computation.policies import KubernetesPolicy, Policy
from computation.populations import Populations, Selected
from computation.reading import Warn, ignore_warning, malformed
from computation.scopes import Selection
from computation.translation import Translation, Translator

# How Go's strconv.ParseBool reads the logging annotation.
_TRUE: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
_FALSE: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})


class Graph:
    """The incremental computation. It is not thread-safe, and takes no inputs during a flush.

    ``warn`` receives a message for each field that is ignored. An invalid object raises `MalformedObject` and
    leaves the graph unchanged. With ``fail_closed``, invalid tiered policies and groups are kept instead
    (computation.native.faults), and the method that takes such a policy returns its first fault.
    """

    def __init__(self, warn: Warn = ignore_warning, *, fail_closed: bool = False) -> None:
        self._fail_closed = fail_closed
        self._warn = warn
        self._translator = Translator(warn)
        self._pending = Pending()
        self._populations = Populations(self._pending)
        self._pods = self._populations.pods
        self._native = NativePolicies(self._populations, self._pending, warn)
        self._egresses = Egresses(self._populations, self._pending)
        self._replicas: tuple[LabelSet | None, Mapping[str, str] | None, str] = None, None, ""
        self.groups = GroupQueries(self._populations, self._native.groups)
        self.cluster_set = self._native.cluster_set  # takes label identities and other clusters' addresses
        # Called with the argument for which `subjects` may now give another result.
        self.on_subjects: Callable[[str | None], None] = lambda namespace: None

    # --- pods ---

    def upsert_pod(self, pod: Pod) -> None:
        """Add or update a Pod. Raises MalformedObject."""
        meta = pod.metadata
        name, home = meta.name, meta.namespace
        # A workload's Pods usually arrive together, so try the previous Pod's label set first.
        label_set, labels, account = self._replicas
        if (
            label_set is not None
            and meta.labels == labels
            and pod.spec.service_account_name == account
            and label_set.namespace.name == home
            and label_set.pods
            and name
        ):
            address, target, node = members(pod, label_set.namespace.field)
            self._pods.put(name, Endpoint(label_set, address, target, node))
            return
        if not name or not home:
            raise MalformedObject("Pod", home, name, "metadata", "name and namespace must be set")
        namespace = self._pods.namespaces.get(home) or self._pods.namespace(home)
        try:
            address, target, node = members(pod, namespace.field)
        except MalformedObject:
            self._pods.tidy(namespace)
            raise
        key = labels_key(pod)
        label_set = namespace.label_sets.get(key)
        if label_set is None:
            label_set = self._pods.label_set(namespace, key, pod_labels(pod))
        self._replicas = label_set, meta.labels, pod.spec.service_account_name
        self._pods.put(name, Endpoint(label_set, address, target, node))

    def delete_pod(self, namespace: str, name: str) -> None:
        """Delete a Pod. Like all deletions, this ignores an unknown object."""
        self._pods.remove(namespace, name)

    def pod(self, namespace: str, name: str) -> Endpoint | None:
        """Look up a Pod for use with computation.querying. Pending changes must have been flushed."""
        place = self._pods.namespaces.get(namespace)
        return place.pods.get(name) if place is not None else None

    def latest_pod(self, namespace: str, name: str) -> Endpoint | None:
        """Look up a Pod's last input, flushed or not. Its selections may be incomplete."""
        backlog = self._pods.backlog
        return (
            backlog[namespace, name]
            if backlog and (namespace, name) in backlog
            else self.pod(namespace, name)
        )

    def clear_pod_addresses(self, namespace: str, name: str) -> None:
        """Remove a Pod from its address groups until its next update."""
        if (pod := self.latest_pod(namespace, name)) is not None:
            self._pods.put(name, Endpoint(pod.label_set, None, pod.target, pod.node))

    def copy_pod(self, namespace: str, name: str, new_name: str) -> None:
        """Add a Pod that differs from an existing one only in its name."""
        if (pod := self.latest_pod(namespace, name)) is not None:
            address, target = (each and renamed(each, new_name) for each in (pod.address, pod.target))
            self._pods.backlog[namespace, new_name] = Endpoint(pod.label_set, address, target, pod.node)

    def has_namespace(self, name: str) -> bool:
        """Return whether the Namespace object has arrived."""
        place = self._pods.namespaces.get(name)
        return place is not None and place.labels is not None

    def node(self, name: str, secondary: bool = False) -> Endpoint | None:
        """Look up a Node, or its secondary addresses. Pending changes must have been flushed."""
        return self._populations.node(name, secondary)

    def entity(self, namespace: str, name: str) -> Endpoint | None:
        """Look up an ExternalEntity. Pending changes must have been flushed."""
        return self._populations.entity(namespace, name)

    def applied_service(self, namespace: str, name: str, node: str) -> Endpoint | None:
        """Return the applied-to group member for a Service on a Node, or None if no policy applies to it."""
        return self._populations.applied_service(namespace, name, node)

    def selected_kind(self, selection: Selection) -> str:
        """Return what a selector selects: Pod, Node, ExternalEntity or Service."""
        return self._populations.selected_kind(selection)

    def with_address(self, address: bytes) -> Generator[None, None, list[Endpoint]]:
        """Return the Pods, Nodes and ExternalEntities that have an IP (16 bytes), yielding periodically."""
        return self._populations.with_address(address)

    # --- namespaces ---

    def upsert_namespace(self, namespace: KubernetesNamespace) -> None:
        """Add or update a Namespace. Raises MalformedObject."""
        meta = namespace.metadata
        if not meta.name:
            raise MalformedObject("Namespace", "", "", "metadata.name", "it must be set")
        place = self._pods.namespace(meta.name)
        self._relabel(place, meta.labels or {})
        annotation = meta.annotations.enable_logging if meta.annotations is not None else None
        if annotation is not None and annotation not in _TRUE and annotation not in _FALSE:
            self._warn(
                f"Namespace {meta.name}: the annotation for logging says {annotation!r}, neither true nor "
                "false; its policies are not logged"
            )
        self._set_logging(place, annotation in _TRUE)

    def delete_namespace(self, name: str) -> None:
        """Delete a Namespace. Its objects are deleted by their own events, before or after."""
        place = self._pods.namespaces.get(name)
        if place is None:
            return
        self._relabel(place, None)
        self._set_logging(place, False)
        self._pods.tidy(place)

    def _relabel(self, namespace: Namespace, labels: Mapping[str, str] | None) -> None:
        before = namespace.labels
        if before != labels:
            self._populations.relabel(namespace, labels)
            self._native.relabelled(namespace.name, before, labels)

    def _set_logging(self, namespace: Namespace, logging: bool) -> None:
        if namespace.logging != logging:
            namespace.logging = logging
            if namespace.policies:
                self._pending.logging[namespace] = None

    # --- nodes ---

    def upsert_node(self, node: Node) -> None:
        """Add or update a Node. Raises MalformedObject."""
        if not node.metadata.name:
            raise MalformedObject("Node", "", "", "metadata.name", "it must be set")
        self._populations.upsert_node(node)

    def delete_node(self, name: str) -> None:
        self._populations.delete_node(name)

    # --- policies of Kubernetes ---

    def upsert_network_policy(self, policy: NetworkPolicy) -> None:
        """Add or update a Kubernetes NetworkPolicy. Raises MalformedObject."""
        meta = policy.metadata
        if not (meta.name and meta.namespace and meta.uid):
            raise malformed(policy, "metadata", "name, namespace and uid must be set")
        translation = self._translator.translate(policy)
        namespace = self._pods.namespace(meta.namespace)
        known = namespace.policies.get(meta.name)
        if known is not None and known.uid != meta.uid:
            usage.remove(self._pending, known)
            known = None
        if known is None:
            known = namespace.policies[meta.name] = KubernetesPolicy(meta.uid)
            known.namespace = namespace
            if self._pending.ended:
                usage.resume(self._pending, known)
        known.set_version(meta, self._warn)
        self._build(known, translation, meta.name)
        self._pending.policies[known] = None
        self.on_subjects(namespace.name)

    def delete_network_policy(self, namespace: str, name: str) -> None:
        place = self._pods.namespaces.get(namespace)
        policy = place.policies.pop(name, None) if place is not None else None
        if policy is not None:
            usage.remove(self._pending, policy)
            self._pods.tidy(policy.namespace)
            self.on_subjects(namespace)

    def _build(self, policy: KubernetesPolicy, translation: Translation, name: str) -> None:
        """Assign the policy's groups and encode its body."""
        namespace, selections = policy.namespace, self._pods.selections
        target = usage.applied_to_of(selections.get(namespace, translation.applied_to, None))
        used: dict[AddressGroup, None] = {}
        names = []
        for peer in translation.peers:
            group = usage.addresses_of(selections.get(namespace, peer.pods, peer.namespaces))
            names.append(group.name.encode())
            used[group] = None
        usage.assign(self._pending, policy, (target,), tuple(used))
        rules = translation.rules % tuple(names)
        if namespace.logging:
            rules = wire.with_logging(rules, True)
        if policy.staged:
            rules = wire.staged(rules)
        rules += wire.applied_to_field(target.name)
        if policy.ends_connections:
            rules += wire.ENDS_CONNECTIONS
        policy.body = rules + wire.source_field(b"K8sNetworkPolicy", namespace.field, name, policy.uid)
        policy.source_at = len(rules)

    # --- policies of Antrea ---

    def upsert_antrea_policy(self, policy: AntreaPolicy) -> MalformedObject | None:
        """Add or update an Antrea NetworkPolicy or ClusterNetworkPolicy. Raises MalformedObject."""
        return self._native.upsert(policy, self._fail_closed)

    def delete_antrea_policy(self, namespace: str, name: str) -> None:
        self._native.delete(antrea_source(namespace, name))
        self.on_subjects(None)

    def upsert_group(self, group: Group) -> None:
        """Add or update a Group or ClusterGroup. Raises MalformedObject."""
        self._native.groups.upsert(group, self._fail_closed)

    def delete_group(self, namespace: str, name: str) -> None:
        self._native.groups.delete(namespace, name)

    def upsert_service(self, service: Service) -> None:
        """Record a Service's selector, for groups with a serviceReference."""
        self._native.groups.upsert_service(service)

    def delete_service(self, namespace: str, name: str) -> None:
        self._native.groups.delete_service(namespace, name)

    def upsert_external_entity(self, entity: ExternalEntity) -> None:
        """Add or update an ExternalEntity. Raises MalformedObject."""
        meta = entity.metadata
        if not (meta.name and meta.namespace):
            problem = "name and namespace must be set"
            raise MalformedObject("ExternalEntity", meta.namespace, meta.name, "metadata", problem)
        self._populations.upsert_entity(entity)

    def delete_external_entity(self, namespace: str, name: str) -> None:
        self._populations.delete_entity(namespace, name)

    def upsert_tier(self, tier: Tier) -> None:
        """Add or update a Tier. Raises MalformedObject."""
        if not tier.metadata.name:
            raise MalformedObject("Tier", "", "", "metadata.name", "it must be set")
        self._native.set_tier(tier.metadata.name, tier.spec.priority)

    def delete_tier(self, name: str) -> None:
        self._native.set_tier(name, None)

    # --- policies of policy.networking.k8s.io ---

    def upsert_cluster_policy(self, policy: ClusterPolicy) -> MalformedObject | None:
        """Add or update a policy of policy.networking.k8s.io. Raises MalformedObject."""
        return self._native.upsert(policy, self._fail_closed)

    def delete_cluster_policy(self, kind: type[ClusterPolicy], name: str) -> None:
        self._native.delete(Source(kind.reference, "", name))
        self.on_subjects(None)

    # --- Egresses ---

    def upsert_egress(self, egress: Egress) -> None:
        """Add or update an Egress. Raises MalformedObject."""
        self._egresses.upsert(egress)

    def delete_egress(self, name: str) -> None:
        self._egresses.delete(name)

    def egress_label_sets(self) -> Generator[None, None, dict[str, list[LabelSet]]]:
        """Return the label sets that each Egress selects. Pending changes must have been flushed."""
        return self._egresses.label_sets()

    # --- output ---

    def subjects(self, namespace: str | None) -> Iterator[Subject]:
        """Yield selectors for the Pods that a Namespace's enforced Kubernetes NetworkPolicies apply to.

        With None, yield those of all other kinds of policy, and of Egresses with strictEnforcement.
        The graph may change during the iteration.
        """
        if namespace is None:
            yield from self._native.subjects()
            yield from self._egresses.subjects()
        elif found := self._pods.namespaces.get(namespace):
            for policy in list(found.policies.values()):
                if policy.targets and not policy.staged:
                    yield Subject(namespace, "", str(policy.targets[0].selection.pod_selector or ""))

    def peer_subjects(self, namespace: str | None) -> Iterator[Subject]:
        """Like `subjects`, but yield the entries about the rules' peers (see apis.policy_subjects)."""
        if namespace is None:
            yield from self._native.peer_subjects()
            return
        found = self._pods.namespaces.get(namespace)
        if found and any(policy.addresses and not policy.staged for policy in found.policies.values()):
            yield ALLOWED_PEERS

    def policies(self) -> Iterator[Policy]:
        """Yield the policies of every kind."""
        for namespace in self._pods.namespaces.values():
            yield from namespace.policies.values()
        yield from self._native.policies()

    def cluster_set_peers(self) -> set[Selected]:
        """Return the selectors of the enforced peers that have ``scope: ClusterSet``."""
        return self._native.cluster_set_peers()

    def namespaces_with_policies(self) -> list[str]:
        """Return the Namespaces that have a Kubernetes NetworkPolicy."""
        return [name for name, namespace in self._pods.namespaces.items() if namespace.policies]

    @property
    def dirty(self) -> bool:
        """Whether any input has not been flushed yet."""
        return bool(self._pending or self._unsettled)

    @property
    def _unsettled(self) -> bool:
        """Whether selectors, tiered policies or Egresses must be recomputed before changes are emitted."""
        return bool(self._populations.dirty or self._native.stale or self._egresses.changed)

    def flush(self) -> Iterator[Change]:
        """Yield the changes since the last flush, in dependency order. Exhaust it before the next input."""
        return filter(None, self.steps())

    def steps(self) -> Iterator[Step]:
        """Yield the changes since the last flush, with None wherever the caller may pause for other work."""
        if self._unsettled:
            return self._steps()
        return self._pending.flush()

    def pending_count(self, resource: str) -> int:
        """Return how many addressgroups, appliedtogroups or networkpolicies wait for a flush."""
        return {
            "addressgroups": len(self._pending.addresses),
            "appliedtogroups": len(self._pending.applied_to),
            "networkpolicies": len(self._pending.policies),
        }[resource]

    def _steps(self) -> Iterator[Step]:
        yield from self._populations.catch_up()
        if self._native.stale or self._egresses.changed:
            self.on_subjects(None)
        yield from self._native.build()
        yield from self._egresses.build()
        yield from self._populations.settle()
        yield from self._pending.flush()

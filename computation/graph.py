"""The computation as a whole: objects of Kubernetes go in, changes of policies and groups come out.

    pods ──▶ label sets ◀──▶ selections ◀── policies
                                 │             │
                                 ▼             ▼
              applied-to groups, address groups, policies ──▶ flush

Policies with tiers, which are Antrea's own and those of policy.networking.k8s.io (computation.native), select
from more than pods (computation.populations), and by groups that users define (computation.unions). They are
built anew whenever something that they name has changed. Egresses select pods as policies do
(computation.egresses).

Everything is a plain function call in one thread. Inputs update the graph at once, or note what may take
long; `Graph.flush` then yields at most one change for each object that is different from what was last told
(see computation.flushing for the one exception). Whatever the order of the inputs, the state is that of the
objects now present.

No step is long, whatever the size of the cluster: an input does the work of one object, and `Graph.steps` is
a flush with a pause at least every few milliseconds, at which the caller may do something else, and at which
everything that was told before can be read as it was told.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator, Mapping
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
from apis.record import Change
from computation import usage
from computation.egresses import Egresses
from computation.errors import MalformedObject
from computation.flushing import Pending, Step
from computation.groups import AddressGroup
from computation.namespaces import LabelSet, Namespace
from computation.native.members import Questions
from computation.native.policies import NativePolicies, antrea_source
from computation.pods import Endpoint, labels_key, members, pod_labels
from computation.policies import KubernetesPolicy
from computation.populations import Populations
from computation.reading import Warn, malformed
from computation.translation import Translation, Translator

# How Go's strconv.ParseBool reads the logging annotation.
_TRUE: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
_FALSE: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})


def _no_warning(message: str) -> None:
    """For callers that do not care."""


class Graph:
    """The incremental computation. Not thread-safe; no inputs while a flush is open.

    ``warn`` is called with a sentence for what is odd and was passed over. An object that cannot be used at
    all raises `MalformedObject`, and then the graph is as it was before.
    """

    def __init__(self, warn: Warn = _no_warning) -> None:
        self._warn = warn
        self._translator = Translator(warn)
        self._pending = Pending()
        self._populations = Populations(self._pending)
        self._pods = self._populations.pods
        self._native = NativePolicies(self._populations, self._pending, warn)
        self._egresses = Egresses(self._populations, self._pending)
        self._replicas: tuple[LabelSet | None, Mapping[str, str] | None, str] = None, None, ""
        self.groups = Questions(self._populations, self._native.groups)

    # --- pods ---

    def upsert_pod(self, pod: Pod) -> None:
        """Raises MalformedObject."""
        meta = pod.metadata
        name, home = meta.name, meta.namespace
        # The pods of a workload come one after the other: try the label set of the last.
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
        """Nothing happens where no such pod is known; so with all deletions."""
        self._pods.remove(namespace, name)

    def pod(self, namespace: str, name: str) -> Endpoint | None:
        """Where questions begin (computation.querying). They may be asked when nothing is `dirty`."""
        place = self._pods.namespaces.get(namespace)
        return place.pods.get(name) if place is not None else None

    def node(self, name: str) -> Endpoint | None:
        """The same for a Node."""
        return self._populations.node(name)

    def with_address(self, address: bytes) -> Generator[None, None, list[Endpoint]]:
        """The pods, Nodes and external entities that have an address (16 bytes); a question, in steps."""
        return self._populations.with_address(address)

    # --- namespaces ---

    def upsert_namespace(self, namespace: KubernetesNamespace) -> None:
        """Raises MalformedObject."""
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
        """What the namespace contains is deleted by its own events, before or after."""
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
        """Raises MalformedObject."""
        if not node.metadata.name:
            raise MalformedObject("Node", "", "", "metadata.name", "it must be set")
        self._populations.upsert_node(node)

    def delete_node(self, name: str) -> None:
        self._populations.delete_node(name)

    # --- policies of Kubernetes ---

    def upsert_network_policy(self, policy: NetworkPolicy) -> None:
        """Raises MalformedObject."""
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

    def delete_network_policy(self, namespace: str, name: str) -> None:
        place = self._pods.namespaces.get(namespace)
        policy = place.policies.pop(name, None) if place is not None else None
        if policy is not None:
            usage.remove(self._pending, policy)
            self._pods.tidy(policy.namespace)

    def _build(self, policy: KubernetesPolicy, translation: Translation, name: str) -> None:
        """Give the policy its groups and its body."""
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
        policy.body = rules + wire.source_field(b"K8sNetworkPolicy", namespace.field, name, policy.uid)
        policy.source_at = len(rules)

    # --- policies of Antrea ---

    def upsert_antrea_policy(self, policy: AntreaPolicy) -> None:
        """Of a namespace or, without one, of the cluster. Raises MalformedObject."""
        self._native.upsert(policy)

    def delete_antrea_policy(self, namespace: str, name: str) -> None:
        self._native.delete(antrea_source(namespace, name))

    def upsert_group(self, group: Group) -> None:
        """A Group or, without a namespace, a ClusterGroup. Raises MalformedObject."""
        self._native.groups.upsert(group)

    def delete_group(self, namespace: str, name: str) -> None:
        self._native.groups.delete(namespace, name)

    def upsert_service(self, service: Service) -> None:
        """Groups may stand for the pods of a Service."""
        self._native.groups.upsert_service(service)

    def delete_service(self, namespace: str, name: str) -> None:
        self._native.groups.delete_service(namespace, name)

    def upsert_external_entity(self, entity: ExternalEntity) -> None:
        """Raises MalformedObject."""
        meta = entity.metadata
        if not (meta.name and meta.namespace):
            problem = "name and namespace must be set"
            raise MalformedObject("ExternalEntity", meta.namespace, meta.name, "metadata", problem)
        self._populations.upsert_entity(entity)

    def delete_external_entity(self, namespace: str, name: str) -> None:
        self._populations.delete_entity(namespace, name)

    def upsert_tier(self, tier: Tier) -> None:
        """Raises MalformedObject."""
        if not tier.metadata.name:
            raise MalformedObject("Tier", "", "", "metadata.name", "it must be set")
        self._native.set_tier(tier.metadata.name, tier.spec.priority)

    def delete_tier(self, name: str) -> None:
        self._native.set_tier(name, None)

    # --- policies of policy.networking.k8s.io ---

    def upsert_cluster_policy(self, policy: ClusterPolicy) -> None:
        """Raises MalformedObject."""
        self._native.upsert(policy)

    def delete_cluster_policy(self, kind: type[ClusterPolicy], name: str) -> None:
        self._native.delete(Source(kind.reference, "", name))

    # --- Egresses ---

    def upsert_egress(self, egress: Egress) -> None:
        """Raises MalformedObject."""
        self._egresses.upsert(egress)

    def delete_egress(self, name: str) -> None:
        self._egresses.delete(name)

    # --- out ---

    @property
    def dirty(self) -> bool:
        """Whether a flush has something to do."""
        return bool(self._pending or self._unsettled)

    @property
    def _unsettled(self) -> bool:
        """Whether there is something to build before it is known what has changed."""
        return bool(self._populations.dirty or self._native.stale or self._egresses.changed)

    def flush(self) -> Iterator[Change]:
        """The changes since the last flush, in causal order. Run it to its end before the next input."""
        return filter(None, self.steps())

    def steps(self) -> Iterator[Step]:
        """A flush with its pauses: each item is a change, or None where a step only did work."""
        if self._unsettled:
            return self._steps()
        return self._pending.flush()

    def _steps(self) -> Iterator[Step]:
        yield from self._populations.catch_up()
        yield from self._native.build()
        yield from self._egresses.build()
        yield from self._populations.settle()
        yield from self._pending.flush()

"""Track the dependencies of tiered policies (Antrea's and those of policy.networking.k8s.io).

A policy becomes stale when it changes, or its Tier, a group that it refers to, or, for a ``namespaces`` peer,
a Namespace. So does a change of a label identity that it selects. A flush first rebuilds each stale
policy once.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from apis.antrea.policies import AntreaPolicy
from apis.antrea.tiers import DEFAULT_PRIORITY
from apis.controlplane import wire
from apis.controlplane.records import NativePolicyRecord, Source
from apis.kubernetes.clusterpolicies import ClusterPolicy
from apis.policy_subjects import ALLOWED_PEERS, Subject
from computation import usage
from computation.errors import MalformedObject
from computation.flushing import Pending
from computation.groups import NO_NODES, AddressGroup
from computation.native.building import build
from computation.native.clusterwide import ClusterReader
from computation.native.groups import TARGETS, NamedGroups
from computation.native.identities import ClusterSet
from computation.native.reading import Reader
from computation.native.rules import Draft, Named, Rule, Target
from computation.policies import Policy
from computation.populations import Populations, Selected
from computation.reading import Warn, malformed

_NO_GROUPS: frozenset[str] = frozenset()


def source_of(policy: AntreaPolicy | ClusterPolicy) -> Source:
    meta = policy.metadata
    if isinstance(policy, ClusterPolicy):
        return Source(policy.reference, "", meta.name)
    return antrea_source(meta.namespace, meta.name)


def antrea_source(namespace: str, name: str) -> Source:
    return Source("AntreaNetworkPolicy" if namespace else "AntreaClusterNetworkPolicy", namespace, name)


class CombinedSpan:
    """Caches the set of nodes that have a member of any of a policy's applied-to groups."""

    __slots__ = ("_span", "outdated", "policies")

    def __init__(self, policy: NativePolicy) -> None:
        self.policies = (policy,)
        self.outdated = True  # while set, the policy's address groups are already marked dirty
        self._span = NO_NODES

    @property
    def span(self) -> frozenset[str]:
        """The nodes that enforce the policy, as of the last flush of its applied-to groups."""
        if self.outdated:
            (policy,) = self.policies
            policy.barred_by = next((each.name for each in policy.targets if each.selection.barred), "")
            spans = [] if policy.barred_by else [target.span for target in policy.targets]
            self._span = spans[0] if len(spans) == 1 else NO_NODES.union(*spans)
            self.outdated = False
        return self._span


class NativePolicy(Policy):
    __slots__ = ("barred_by", "draft", "groups", "reach", "source")

    reach: CombinedSpan

    def __init__(self, source: Source, uid: str, draft: Draft) -> None:
        super().__init__(uid)
        self.source = source
        self.draft = draft
        self.groups = _NO_GROUPS  # keys of the groups that it refers to
        self.barred_by = ""
        self.reach = CombinedSpan(self)

    def moved(self) -> tuple[AddressGroup, ...]:
        if self.reach.outdated:
            return ()
        self.reach.outdated = True
        return self.addresses

    def new_record(self, span: frozenset[str]) -> NativePolicyRecord:
        return NativePolicyRecord(
            self.uid, self.generation, span, self.body, self.source_at, self.barred_by, source=self.source
        )


class NativePolicies:
    def __init__(self, populations: Populations, pending: Pending, warn: Warn) -> None:
        self._populations = populations
        self._pending = pending
        self._warn = warn
        self._reader = Reader(warn)
        self._cluster_reader = ClusterReader(warn)
        self.groups = NamedGroups(populations, warn)
        self._policies: dict[Source, NativePolicy] = {}
        self._near: dict[NativePolicy, None] = {}  # policies with a ``namespaces`` peer
        self._by_group: dict[str, dict[NativePolicy, None]] = {}  # policies by referenced group
        self.cluster_set = ClusterSet()
        self._stretched: dict[NativePolicy, frozenset[Selected]] = {}  # with their selectors of identities
        # Policies that drop unknown identities, with the encoded known identities that begin their bodies.
        self._known_identities: dict[NativePolicy, bytes] = {}
        self._tiers: dict[str, int] = {}
        self._stale: dict[NativePolicy, None] = {}

    # --- updates ---

    def upsert(
        self, policy: AntreaPolicy | ClusterPolicy, fail_closed: bool = False
    ) -> MalformedObject | None:
        """Add or update a policy.

        Raises MalformedObject. With ``fail_closed``, keep an invalid policy and return its first fault.
        """
        meta = policy.metadata
        if not (meta.name and meta.uid):
            raise malformed(policy, "metadata", "name and uid must be set")
        if isinstance(policy, ClusterPolicy):
            draft = self._cluster_reader.read_closed(policy)
        else:
            draft = self._reader.read_closed(policy)
        if draft.fault is not None:
            if not fail_closed:
                raise draft.fault
            self._warn(f"{draft.fault.summary}. Its invalid rules fail closed")
        source = source_of(policy)
        known = self._policies.get(source)
        if known is not None and known.uid != meta.uid:
            self._remove(known)
            known = None
        if known is None:
            known = self._policies[source] = NativePolicy(source, meta.uid, draft)
            usage.resume(self._pending, known)
        self._name_groups(known, draft.groups)
        known.draft = draft
        known.set_version(meta, self._warn)
        if draft.has_near:
            self._near[known] = None
        else:
            self._near.pop(known, None)
        self._stale[known] = None
        return draft.fault

    def delete(self, source: Source) -> None:
        known = self._policies.pop(source, None)
        if known is not None:
            self._remove(known)

    def _name_groups(self, policy: NativePolicy, groups: frozenset[str]) -> None:
        """Record which groups the policy refers to."""
        if groups == policy.groups:
            return
        for key in policy.groups - groups:
            del self._by_group[key][policy]
            if not self._by_group[key]:
                del self._by_group[key]
        for key in groups - policy.groups:
            self._by_group.setdefault(key, {})[policy] = None
        policy.groups = groups

    def _remove(self, policy: NativePolicy) -> None:
        self._name_groups(policy, frozenset())
        self._stale.pop(policy, None)
        self._near.pop(policy, None)
        self._stretched.pop(policy, None)
        self._known_identities.pop(policy, None)
        usage.remove(self._pending, policy)

    def set_tier(self, name: str, priority: int | None) -> None:
        """Set a Tier's priority, or delete the Tier if it is None."""
        if self._tiers.get(name) == priority:
            return
        if priority is None:
            del self._tiers[name]
        else:
            self._tiers[name] = priority
        for policy in self._policies.values():
            if policy.draft.tier == name:
                self._stale[policy] = None

    def relabelled(
        self, namespace: str, before: Mapping[str, str] | None, after: Mapping[str, str] | None
    ) -> None:
        """Mark the policies that a change of a Namespace's labels affects. None means no Namespace object."""
        for policy in self._near:
            if policy not in self._stale and any(
                _looks_at(target, namespace, labels)
                for labels in (before, after)
                if labels is not None
                for rule in policy.draft.rules
                if rule.near
                for target in policy.draft.targets or rule.targets
            ):
                self._stale[policy] = None

    # --- results ---

    def policies(self) -> Iterator[NativePolicy]:
        return iter(self._policies.values())

    def cluster_set_peers(self) -> set[Selected]:
        return {peer for policy, peers in self._stretched.items() if not policy.staged for peer in peers}

    def subjects(self) -> Iterator[Subject]:
        """Yield selectors for the Pods that tiered policies apply to, skipping staged policies."""
        for policy in list(self._policies.values()):
            if not policy.staged:
                per_rule = [each for rule in policy.draft.rules for each in rule.targets]
                yield from self._pod_targets(policy, policy.draft.targets or per_rule)

    def _pod_targets(self, policy: NativePolicy, targets: Iterable[Target]) -> Iterator[Subject]:
        for target in targets:
            selected = (
                list(self.groups.selected(target.key, TARGETS)) if isinstance(target, Named) else [target]
            )
            for each in selected:
                if each.nodes is None and each.entities is None and not each.service:
                    # A namespaced policy never applies elsewhere, whatever its Group selects.
                    namespace = policy.source.namespace or each.namespace
                    yield Subject(namespace, str(each.namespaces or ""), str(each.pods or ""))

    def peer_subjects(self) -> Iterator[Subject]:
        """Yield selectors for the Pods that enforced rules may deny as peers, and whether any allows Pods."""
        for policy in list(self._policies.values()):
            for rule in policy.draft.rules if not policy.staged else ():
                peers = list(self._pod_peers(policy, rule))
                if peers and rule.action not in ("Drop", "Reject"):
                    yield ALLOWED_PEERS
                if rule.action != "Allow" or rule.layer7:
                    yield from (each.as_peer() for each in peers)

    def _pod_peers(self, policy: NativePolicy, rule: Rule) -> Iterator[Subject]:
        for near in rule.near:
            if near.entities is not None:
                continue
            targets = self._pod_targets(policy, policy.draft.targets or rule.targets)
            for scope in [Subject("", ",".join(near.labels))] if near.labels else targets:
                yield scope._replace(pod_selector=str(near.pods or ""))
        for other in rule.others:
            for each in list(self.groups.selected(other.key)) if isinstance(other, Named) else [other]:
                if isinstance(each, Selected) and each.nodes is None and each.entities is None:
                    yield Subject(each.namespace, str(each.namespaces or ""), str(each.pods or ""))

    @property
    def stale(self) -> bool:
        """Whether any policy or group needs to be rebuilt."""
        return bool(self._stale or self.groups.changed or self.cluster_set.changed)

    def build(self) -> Iterator[None]:
        """Rebuild the changed groups and the outdated policies, yielding periodically."""
        for key in (yield from self.groups.build()):
            self._stale.update(self._by_group.get(key, {}))
            yield
        if self.cluster_set.changed:
            yield from self._apply_cluster_set()
        stale, self._stale = self._stale, {}
        for policy in stale:
            built = yield from build(policy.draft, self._populations, self.groups, self.cluster_set)
            if usage.assign(self._pending, policy, built.targets, built.addresses):
                policy.reach.outdated = True
            self._encode(policy, built.rules, built.applied_to)
            self._stretched.pop(policy, None)
            self._known_identities.pop(policy, None)
            if built.stretched:
                self._stretched[policy] = built.stretched
            if built.drops_unknown:
                self._set_known_identities(policy)
            self._pending.policies[policy] = None
            yield

    def _apply_cluster_set(self) -> Iterator[None]:
        """Mark the policies that select a changed identity, and update the known identities of the others."""
        changes = self.cluster_set.take_changes()
        for policy, selectors in self._stretched.items():
            if (yield from changes.affect(selectors)):
                self._stale[policy] = None
            elif policy in self._known_identities:
                self._set_known_identities(policy)
                self._pending.policies[policy] = None
            yield

    def _set_known_identities(self, policy: NativePolicy) -> None:
        old, new = self._known_identities.get(policy, b""), self.cluster_set.known_identities()
        self._known_identities[policy] = new
        policy.body = new + policy.body[len(old) :]
        policy.source_at += len(new) - len(old)

    def _encode(self, policy: NativePolicy, rules: bytes, applied_to: bytes) -> None:
        kind, namespace, name = policy.source
        if policy.staged:
            rules = wire.staged(rules)
        draft = policy.draft
        tier = draft.tier
        if isinstance(tier, str):
            tier = self._tiers.get(tier, DEFAULT_PRIORITY)
        priorities = wire.priority_fields(draft.priority, tier)
        source = wire.source_field(kind.encode(), wire.namespace_field(namespace), name, policy.uid)
        ends = wire.ENDS_CONNECTIONS if policy.ends_connections else b""
        policy.body = rules + applied_to + priorities + ends + source
        policy.source_at = len(policy.body) - len(source)


def _looks_at(target: Target, namespace: str, labels: Mapping[str, str]) -> bool:
    """Return whether the target may select a Namespace with this name and these labels."""
    if isinstance(target, Named):
        return True
    if target.namespace:
        return target.namespace == namespace
    return target.namespaces is None or target.namespaces.matches(labels)

"""Policies with tiers in the graph: what each depends on, and when it has to be built anew.

They are Antrea's own and those of policy.networking.k8s.io.

An input reads the policy and notes it as stale; so does whatever a policy depends on: its tier, the groups
that it names, and for those with peers in ``namespaces`` the namespaces of the cluster. A flush builds the
stale ones before it does anything else, each once.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from apis.antrea.policies import AntreaPolicy
from apis.antrea.tiers import DEFAULT_PRIORITY
from apis.controlplane import wire
from apis.controlplane.records import NativePolicyRecord, Source
from apis.kubernetes.clusterpolicies import ClusterPolicy
from computation import usage
from computation.flushing import Pending
from computation.groups import NO_NODES, AddressGroup
from computation.native.building import build
from computation.native.clusterwide import ClusterReader
from computation.native.groups import NamedGroups
from computation.native.reading import Reader
from computation.native.rules import Draft, Named, Target
from computation.policies import Policy
from computation.populations import Populations
from computation.reading import Warn, malformed

_NO_GROUPS: frozenset[str] = frozenset()


def source_of(policy: AntreaPolicy | ClusterPolicy) -> Source:
    meta = policy.metadata
    if isinstance(policy, ClusterPolicy):
        return Source(policy.reference, "", meta.name)
    return antrea_source(meta.namespace, meta.name)


def antrea_source(namespace: str, name: str) -> Source:
    return Source("AntreaNetworkPolicy" if namespace else "AntreaClusterNetworkPolicy", namespace, name)


class Together:
    """The nodes of all applied-to groups of one policy: where it is in force."""

    __slots__ = ("_span", "outdated", "policies")

    def __init__(self, policy: NativePolicy) -> None:
        self.policies = (policy,)
        self.outdated = True  # then the policy's address groups are noted as changed
        self._span = NO_NODES

    @property
    def span(self) -> frozenset[str]:
        """As of the last flush of the applied-to groups."""
        if self.outdated:
            (policy,) = self.policies
            policy.barred_by = next((each.name for each in policy.targets if each.selection.barred), "")
            spans = [] if policy.barred_by else [target.span for target in policy.targets]
            self._span = spans[0] if len(spans) == 1 else NO_NODES.union(*spans)
            self.outdated = False
        return self._span


class NativePolicy(Policy):
    __slots__ = ("barred_by", "draft", "groups", "reach", "source")

    reach: Together

    def __init__(self, source: Source, uid: str, draft: Draft) -> None:
        super().__init__(uid)
        self.source = source
        self.draft = draft
        self.groups = _NO_GROUPS  # that it names, by key
        self.barred_by = ""
        self.reach = Together(self)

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
        self._near: dict[NativePolicy, None] = {}  # those that depend on which namespaces there are
        self._by_group: dict[str, dict[NativePolicy, None]] = {}  # those that name a group, by its key
        self._tiers: dict[str, int] = {}
        self._stale: dict[NativePolicy, None] = {}

    # --- what changes ---

    def upsert(self, policy: AntreaPolicy | ClusterPolicy) -> None:
        """Raises MalformedObject."""
        meta = policy.metadata
        if not (meta.name and meta.uid):
            raise malformed(policy, "metadata", "name and uid must be set")
        if isinstance(policy, ClusterPolicy):
            draft = self._cluster_reader.read(policy)
        else:
            draft = self._reader.read(policy)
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

    def delete(self, source: Source) -> None:
        known = self._policies.pop(source, None)
        if known is not None:
            self._remove(known)

    def _name_groups(self, policy: NativePolicy, groups: frozenset[str]) -> None:
        """From now on the policy names these."""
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
        usage.remove(self._pending, policy)

    def set_tier(self, name: str, priority: int | None) -> None:
        """None: there is no such tier any more."""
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
        """A namespace has other labels, or (None) it was not there or is no more."""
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

    # --- what follows ---

    @property
    def stale(self) -> bool:
        """Whether `build` has something to do."""
        return bool(self._stale or self.groups.changed)

    def build(self) -> Iterator[None]:
        """Bring the stale policies up to date, and the groups that they name, in steps."""
        for key in (yield from self.groups.build()):
            self._stale.update(self._by_group.get(key, {}))
            yield
        stale, self._stale = self._stale, {}
        for policy in stale:
            built = yield from build(policy.draft, self._populations, self.groups)
            if usage.assign(self._pending, policy, built.targets, built.addresses):
                policy.reach.outdated = True
            self._encode(policy, built.rules, built.applied_to)
            self._pending.policies[policy] = None
            yield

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
        policy.source_at = len(rules) + len(applied_to) + len(priorities)
        policy.body = rules + applied_to + priorities + source


def _looks_at(target: Target, namespace: str, labels: Mapping[str, str]) -> bool:
    """Whether a namespace, with these labels, may be one of the target's."""
    if isinstance(target, Named):
        return True
    if target.namespace:
        return target.namespace == namespace
    return target.namespaces is None or target.namespaces.matches(labels)

"""Cache the controller's policies and groups, indexed by which rules use which group.

Each change marks the affected rules dirty for the reconciler. EgressGroups are cached too, but no rule uses
them.

A rule is *effective* if at least one of its AppliedToGroups is cached (only groups with local members are
sent), and *realizable* if all its AddressGroups are. Upstream's three watches are not ordered relative to
each other, so an effective rule may have to wait.
"""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from agent.core.policies.backlog import Backlog
from agent.core.policies.fqdn_cache import FQDNCache
from agent.core.policies.groups import Group, GroupPatch, Object, patched
from agent.core.policies.namespace_names import NamespaceNames
from agent.core.policies.objects import Kind, Member, Policy, Rule

MAX_ENDED_RULES = 4096


class UnknownGroup(LookupError):
    """A patch refers to an unknown group. Events were lost, so the watch must restart."""


class RuleCache:
    def __init__(self, names: FQDNCache | None = None) -> None:
        """Create an empty cache, which registers its rules' FQDN patterns with ``names``."""
        self.names = names if names is not None else FQDNCache()
        self._ended_places: OrderedDict[str, str] = OrderedDict()  # by rule id; see `place`
        self.namespace_names = NamespaceNames(self.names)
        self.policies: dict[str, Policy] = {}
        self.address_groups: dict[str, Group] = {}
        self.applied_to_groups: dict[str, Group] = {}
        self.egress_groups: dict[str, Group] = {}
        self._rules: dict[str, Rule] = {}
        self._by_address_group: defaultdict[str, set[str]] = defaultdict(set)
        self._by_applied_to: defaultdict[str, set[str]] = defaultdict(set)
        self._groups_of_pod: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
        self._dirty_rules: dict[str, str] = {}  # rule id → name of its policy; in the order of the changes
        self._dirty_policies: dict[str, None] = {}
        self.backlog = Backlog()

    # --- updates from the controller ---

    def put(self, kind: Kind, value: Object) -> bool:
        """Add or replace one object. Returns whether anything changed."""
        if kind is Kind.NETWORK_POLICY:
            assert isinstance(value, Policy)
            return self._put_policy(value)
        assert isinstance(value, Group)
        return self._put_group(kind, value)

    def patch(self, kind: Kind, patch: GroupPatch) -> bool:
        """Apply a group patch, additions first. Return whether anything changed. Raises UnknownGroup."""
        return self._put_group(kind, patched(self.to_be_patched(kind, patch), patch))

    def to_be_patched(self, kind: Kind, patch: GroupPatch) -> Group:
        """Return the group that the patch applies to. Raises UnknownGroup."""
        old = self._groups(kind).get(patch.name)
        if old is None:
            raise UnknownGroup(
                f"A patch came for the {kind.singular} {patch.name}, which this node does not have: "
                "an event was lost, and the watch starts over."
            )
        return old

    def remove(self, kind: Kind, name: str) -> bool:
        """Remove an object. Return whether it existed."""
        if kind is Kind.NETWORK_POLICY:
            return self._remove_policy(name)
        old = self._groups(kind).pop(name, None)
        if old is None:
            return False
        if kind is Kind.APPLIED_TO_GROUP:
            self._index_pods(name, old, None)
            self._mark(self._by_applied_to.get(name, ()))
        # Deleting an AddressGroup marks no rules: the policy that used it gets its own event.
        return True

    def objects(self, kind: Kind) -> dict[str, Group] | dict[str, Policy]:
        return self.policies if kind is Kind.NETWORK_POLICY else self._groups(kind)

    # --- for the reconciler ---

    def take_dirty(self) -> tuple[dict[str, str], dict[str, None]]:
        """Return and clear the dirty rules (ID → policy) and policies, except those still in the backlog."""
        for policy in self.backlog.take():
            self._dirty_policies[policy.name] = None
            for rule in policy.rules:
                self._dirty_rules[rule.id] = policy.name
        rules, policies = self._dirty_rules, self._dirty_policies
        if waiting := self.backlog.waiting:
            rules = {rule: name for rule, name in rules.items() if name not in waiting}
            policies = {name: None for name in policies if name not in waiting}
        self._dirty_rules, self._dirty_policies = {}, {}
        return rules, policies

    @property
    def has_dirty(self) -> bool:
        return bool(self._dirty_rules or self._dirty_policies or self.backlog)

    def is_dirty(self, policy: str) -> bool:
        return policy in self._dirty_policies

    def mark_pod(self, namespace: str, name: str) -> None:
        """Mark the rules of a local Pod dirty after it was attached, changed or detached."""
        self.backlog.flush(namespace)
        for group in self._groups_of_pod.get((namespace, name), ()):
            self._mark(self._by_applied_to.get(group, ()))

    def mark_all(self) -> None:
        self._mark(self._rules)
        self._dirty_policies.update(dict.fromkeys(self.policies))

    def take_back(self, rules: dict[str, str], policies: dict[str, None]) -> None:
        """Mark the rules and policies from ``take_dirty`` dirty again after a failure, even deleted ones."""
        self._dirty_rules = rules | self._dirty_rules
        self._dirty_policies = policies | self._dirty_policies

    def mark(self, rules: Iterable[str], policies: Iterable[str]) -> None:
        """Mark rules and policies dirty."""
        for policy in policies:
            self._dirty_policies[policy] = None
        for rule in rules:
            self._dirty_rules.setdefault(rule, self._rules[rule].policy_name if rule in self._rules else "")

    def rule(self, rule_id: str) -> Rule | None:
        return self._rules.get(rule_id)

    def is_effective(self, rule: Rule) -> bool:
        return any(group in self.applied_to_groups for group in rule.applied_to)

    def is_realizable(self, rule: Rule) -> bool:
        return all(group in self.address_groups for group in rule.peer.address_groups)

    def targets(self, rule: Rule) -> Iterator[Member]:
        for name in rule.applied_to:
            group = self.applied_to_groups.get(name)
            if group is not None:
                yield from group.decoded()

    def place(self, rule_id: str) -> str | None:
        """Return a rule's position in its policy, such as ``ingress[0]``, also shortly after its removal."""
        rule = self._rules.get(rule_id)
        return self._ended_places.get(rule_id) if rule is None else rule.place

    def policies_of_pod(self, namespace: str, name: str) -> set[str]:
        """The names of the policies that select a pod."""
        return {
            self._rules[rule].policy_name
            for group in self._groups_of_pod.get((namespace, name), ())
            for rule in self._by_applied_to.get(group, ())
        }

    def rules(self) -> Iterable[Rule]:
        return self._rules.values()

    # --- internals ---

    def _groups(self, kind: Kind) -> dict[str, Group]:
        if kind is Kind.EGRESS_GROUP:
            return self.egress_groups
        return self.address_groups if kind is Kind.ADDRESS_GROUP else self.applied_to_groups

    def _put_group(self, kind: Kind, group: Group) -> bool:
        old = self._groups(kind).get(group.name)
        if old is not None and (old.uid, old.members) == (group.uid, group.members):
            return False
        self._groups(kind)[group.name] = group
        if kind is Kind.APPLIED_TO_GROUP:
            self._index_pods(group.name, old, group)
            self._mark(self._by_applied_to.get(group.name, ()))
        elif kind is Kind.ADDRESS_GROUP:
            self._mark(self._by_address_group.get(group.name, ()))
        return True

    def _index_pods(self, name: str, old: Group | None, new: Group | None) -> None:
        before, after = _pods(old), _pods(new)
        if self.backlog and name in self._by_applied_to:  # a waiting policy may take over for these Pods
            for namespace, _ in before ^ after:
                self.backlog.flush(namespace)
        for pod in before - after:
            self._groups_of_pod[pod].discard(name)
            if not self._groups_of_pod[pod]:
                del self._groups_of_pod[pod]
        for pod in after - before:
            self._groups_of_pod[pod].add(name)

    def _put_policy(self, policy: Policy) -> bool:
        old = self.policies.get(policy.name)
        if old is not None and old.raw == policy.raw:
            return False
        if old is not None:
            policy = replace(policy, rules=tuple(map(self._with_known_peer, policy.rules)))
            self.backlog.flush(old.reference.namespace)
        elif policy.reference.namespace and policy.name not in self._dirty_policies:
            self.backlog.add(policy)
        self.policies[policy.name] = policy
        self._dirty_policies[policy.name] = None
        before = {rule.id: rule for rule in old.rules} if old else {}
        after = {rule.id: rule for rule in policy.rules}
        # Keep the cached FQDN addresses while the old rules are replaced.
        self.names.select(policy.name, [name for rule in before.values() for name in rule.peer.fqdns])
        for rule_id, rule in before.items():
            if after.get(rule_id) != rule:
                self._unindex(rule)
        for rule_id, rule in after.items():
            if before.get(rule_id) != rule:
                self._index(rule)
        self.names.unselect(policy.name)
        return True

    def _with_known_peer(self, rule: Rule) -> Rule:
        """Reuse the peer of the cached rule with the same ID, to avoid comparing all of its CIDRs."""
        known = self._rules.get(rule.id)
        return rule if known is None else replace(rule, peer=known.peer, networks=known.networks)

    def _remove_policy(self, name: str) -> bool:
        old = self.policies.pop(name, None)
        if old is None:
            return False
        self._dirty_policies[name] = None
        self.backlog.flush(old.reference.namespace)
        for rule in old.rules:
            self._unindex(rule)
        return True

    def _index(self, rule: Rule) -> None:
        self._rules[rule.id] = rule
        self._dirty_rules[rule.id] = rule.policy_name
        for group in rule.applied_to:
            self._by_applied_to[group].add(rule.id)
        for group in rule.peer.address_groups:
            self._by_address_group[group].add(rule.id)
        if rule.peer.fqdns:
            self.names.select(rule.id, rule.peer.fqdns)

    def _unindex(self, rule: Rule) -> None:
        if rule.peer.fqdns:
            self.names.unselect(rule.id)
        del self._rules[rule.id]
        self._ended_places[rule.id] = rule.place
        if len(self._ended_places) > MAX_ENDED_RULES:
            self._ended_places.popitem(last=False)
        self._dirty_rules[rule.id] = rule.policy_name
        for index, groups in (
            (self._by_applied_to, rule.applied_to),
            (self._by_address_group, rule.peer.address_groups),
        ):
            for group in groups:
                index[group].discard(rule.id)
                if not index[group]:
                    del index[group]

    def _mark(self, rules: Iterable[str]) -> None:
        for rule in rules:
            self._dirty_rules[rule] = self._rules[rule].policy_name


def _pods(group: Group | None) -> set[tuple[str, str]]:
    if group is None:
        return set()
    return {key for member in group.decoded() if (key := member.interface_key)}

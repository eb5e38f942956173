"""Find the groups of members that the policy computation lacks, or whose labels are only partly known."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from itertools import chain

from apis.labels import IN, NOT_IN, Requirement, Selector
from computation.index import SelectorIndex
from computation.reachability import dimensions
from computation.reachability.dimensions import DESTINATION, SOURCE
from computation.reachability.ends import End, PossibleGroup
from computation.reachability.members import ANY_VALUE, Member
from computation.reachability.selectors import Backends, SelectorUse
from computation.reachability.sets import ALL, NONE, ConnectionSet
from computation.reachability.snapshot import NAME_LABEL
from computation.reachability.standins import Namespaces

_Use = SelectorUse | Backends
_Scope = tuple[str, Selector]  # a kind of member, and a Namespace selector
_ScopeMatch = tuple[_Scope, str, ConnectionSet]  # with a role, and the condition for a member in that role


class LabelMatcher:
    """Matches members against the selectors of one state.

    ``namespaces`` are the known Namespaces. Of the ``undefined`` ones among them, only the name is known.
    """

    def __init__(self, uses: Iterable[_Use], namespaces: Namespaces, undefined: Container[str]) -> None:
        self._namespaces = namespaces
        self._undefined = undefined
        self._uses: dict[_Scope, dict[str, dict[str | None, list[_Use]]]] = {}  # by one required label
        for use in uses:
            kind, selector, name, wanted = use.selector
            if name:
                wanted = Selector([*wanted.requirements, Requirement(NAME_LABEL, IN, [name])])
            required = next((each for each in reversed(selector.requirements) if each.positive_values), None)
            by_value = self._uses.setdefault((kind, wanted), {}).setdefault(
                required.key if required else "", {}
            )
            for value in required.values if required else (None,):
                by_value.setdefault(value, []).append(use)
        self._scopes = SelectorIndex[_Scope](lambda scope: scope[1], self._uses)
        self._matches: dict[tuple[str, bool], list[_ScopeMatch]] = {}
        self.uses_namespace_labels = any(
            each.key != NAME_LABEL for _, wanted in self._uses for each in wanted.requirements
        )

    def with_groups(self, end: End, member: Member, more_labels: bool, more_namespace_labels: bool) -> End:
        """Return the endpoint with the groups of a member that has ``member.labels``.

        The flags say whether the member, and a Namespace whose labels are not known, may have more labels.
        """
        labels = dict(member.labels)
        found: dict[tuple[bool, str], dict[str, ConnectionSet]] = {}
        for scope, role, at_home in self._scopes_of(member, more_namespace_labels):
            if scope[0] != member.kind:
                continue
            for use in self._candidates(scope, labels, more_labels):
                own = label_condition(use.selector.labels, labels, role) if more_labels else ALL
                if own and (condition := at_home & own):
                    conditions = found.setdefault((use.is_target, use.group), {})
                    conditions[role] = conditions.get(role, NONE) | condition
        certain: dict[bool, set[str]] = {True: set(), False: set()}
        possible: dict[bool, list[PossibleGroup]] = {True: [], False: []}
        for (is_target, name), conditions in sorted(found.items()):
            if conditions[SOURCE] is ALL:
                certain[is_target].add(name)
            else:
                possible[is_target].append(PossibleGroup(name, conditions[SOURCE], conditions[DESTINATION]))
        return end._replace(
            targets=frozenset(certain[True]),
            groups=frozenset(certain[False]),
            possible_targets=tuple(possible[True]),
            possible_groups=tuple(possible[False]),
        )

    def _candidates(self, scope: _Scope, labels: Mapping[str, str], more_labels: bool) -> list[_Use]:
        """Return the selectors that match the labels or, with ``more_labels``, that may match."""
        found: list[_Use] = []
        for key in self._uses[scope] if more_labels else ("", *labels):
            by_value = self._uses[scope].get(key, {})
            if more_labels and labels.get(key, ANY_VALUE) == ANY_VALUE:
                found += chain(*by_value.values())
            else:
                found += by_value.get(labels.get(key), ())
        return found if more_labels else [use for use in found if use.selector.labels.matches(labels)]

    def _scopes_of(self, member: Member, more_labels: bool) -> list[_ScopeMatch]:
        name, roles = member.namespace, (SOURCE, DESTINATION)
        if (name, more_labels) not in self._matches:
            labels = self._namespaces.get(name) or {NAME_LABEL: name, **dict(member.namespace_labels)}
            if more_labels and (name in self._undefined or name not in self._namespaces):
                found = [
                    (each, role, self._in_namespace(each[1], labels, role))
                    for each in self._uses
                    for role in roles
                ]
            else:
                scopes = (each for each in self._scopes.candidates(labels) if each[1].matches(labels))
                found = [(each, role, ALL) for each in scopes for role in roles]
            self._matches[name, more_labels] = [each for each in found if each[2]]
        return self._matches[name, more_labels]

    def _in_namespace(self, selector: Selector, labels: Mapping[str, str], role: str) -> ConnectionSet:
        if labels[NAME_LABEL].startswith("{"):  # it can have any name except those of the known Namespaces
            labels = {**labels, NAME_LABEL: ANY_VALUE}
            selector = Selector(map(self._without_known_names, selector.requirements))
        elif labels[NAME_LABEL] != ANY_VALUE:  # one Namespace, which need not have what selectors ask for
            labels = {NAME_LABEL: labels[NAME_LABEL]}
        return label_condition(selector, labels, f"{role} Namespace")

    def _without_known_names(self, requirement: Requirement) -> Requirement:
        if requirement.key != NAME_LABEL or not requirement.values:
            return requirement
        unknown = (name for name in requirement.values if name not in self._namespaces)
        return Requirement(NAME_LABEL, IN if requirement.positive_values else NOT_IN, unknown)


def label_condition(selector: Selector, labels: Mapping[str, str], owner: str) -> ConnectionSet:
    """Return the condition under which the selector matches an object that has at least these labels."""
    undetermined = []
    for each in selector.requirements:
        if each.key not in labels or (each.values and labels[each.key] == ANY_VALUE):
            undetermined.append(each)
        elif not each.matches(labels):
            return NONE
    found = ALL
    for each in undetermined:
        found &= dimensions.with_label(owner, each)
    return found

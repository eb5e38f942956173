"""Create stand-ins for selectors that match no known object, and find the groups that they are in.

Operators create Pods that no manifest shows, so a policy for such Pods must not count as having no effect.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import product
from math import prod
from typing import Final

from apis.labels import EXISTS, Requirement, Selector
from computation.index import SelectorIndex
from computation.namespaces import LabelSet
from computation.reachability import dimensions
from computation.reachability.dimensions import DESTINATION, SOURCE
from computation.reachability.ends import Address, End, PossibleGroup
from computation.reachability.members import ANY_VALUE, NODE, Labels, Member, braced
from computation.reachability.peers import PeerSelector
from computation.reachability.selectors import SelectorUse
from computation.reachability.sets import ALL, NONE, ConnectionSet, TooComplex
from computation.whatif.snapshot import NAME_LABEL

MAX_STAND_INS: Final = 50_000

Namespaces = Mapping[str, Mapping[str, str]]  # labels by name


def required_labels(selector: Selector) -> list[Labels]:
    """Return the smallest sets of labels that the selector matches: one for each choice among its values."""
    choices: dict[str, tuple[str, ...]] = {}
    for each in selector.requirements:
        if each.positive_values is not None:
            choices[each.key] = each.positive_values
        elif each.operator == EXISTS:
            choices.setdefault(each.key, (ANY_VALUE,))
    check_count(prod(map(len, choices.values())))
    found = (tuple(zip(choices, values, strict=True)) for values in product(*choices.values()))
    return [labels for labels in found if selector.matches(dict(labels))]


def check_count(stand_ins: int) -> None:
    if stand_ins > MAX_STAND_INS:
        raise TooComplex(
            f"the selectors describe more than {MAX_STAND_INS:,} kinds of Pods that are not known"
        )


def _has(labels: Mapping[str, str], required: Labels) -> bool:
    return all(value in (ANY_VALUE, labels.get(key)) for key, value in required)


def namespace_name(labels: Labels) -> str:
    """Return a name for an unknown Namespace with these labels."""
    name = dict(labels).get(NAME_LABEL, ANY_VALUE)
    return braced(labels) if name == ANY_VALUE or len(labels) > 1 else name


class StandInFactory:
    """Creates the stand-ins for selectors, given the known Namespaces and those of earlier stand-ins."""

    def __init__(self, namespaces: Namespaces, assumed: Namespaces) -> None:
        self._assumed = assumed
        self._namespaces = namespaces
        self._selected: dict[Selector, list[str]] = {}

    def create(self, selector: PeerSelector, matches: Sequence[LabelSet] = ()) -> Iterator[Member]:
        """Yield stand-ins for each choice among the selector's values that none of ``matches`` has."""
        own, homes = required_labels(selector.labels), required_labels(selector.namespaces)
        check_count(len(own) * len(homes))
        for labels, home in product(own, homes):
            if not any(
                _has(each.labels, labels) and _has(each.namespace.labels or {}, home) for each in matches
            ):
                for name, namespace_labels in self._homes(selector, home):
                    yield Member(selector.kind, name, labels=labels, namespace_labels=namespace_labels)

    def _homes(self, selector: PeerSelector, required: Labels) -> list[tuple[str, Labels]]:
        """Return the known Namespaces that the selector matches, or else an unknown one with its labels."""
        if selector.kind == NODE:
            return [("", ())]
        if name := selector.namespace:
            labels = {} if name in self._namespaces else self._assumed.get(name, {NAME_LABEL: name})
            return [(name, tuple(labels.items()))]
        wanted = selector.namespaces
        if wanted not in self._selected:
            self._selected[wanted] = [name for name, each in self._namespaces.items() if wanted.matches(each)]
        known = [name for name in self._selected[wanted] if _has(self._namespaces[name], required)]
        return [(name, ()) for name in known] or [(namespace_name(required), required)]


class StandInMatcher:
    """Matches stand-ins against the selectors of one state. ``namespaces`` are the known ones."""

    def __init__(
        self, uses: Iterable[SelectorUse], namespaces: Namespaces, addresses: tuple[Address, ...]
    ) -> None:
        self._namespaces = namespaces
        self._addresses = addresses
        self._uses: dict[tuple[str, Selector], list[SelectorUse]] = {}  # by kind and Namespace selector
        for use in uses:
            kind, _, name, wanted = use.selector
            if name:
                wanted = Selector([*wanted.requirements, Requirement(NAME_LABEL, "=", [name])])
            self._uses.setdefault((kind, wanted), []).append(use)
        self._scopes = SelectorIndex[tuple[str, Selector]](lambda scope: scope[1], self._uses)
        self._indexes: dict[tuple[str, Selector], SelectorIndex[SelectorUse]] = {}

    def _namespace_labels(self, member: Member) -> Mapping[str, str]:
        unknown = {NAME_LABEL: member.namespace, **dict(member.namespace_labels)}
        return self._namespaces.get(member.namespace, unknown)

    def exact(self, member: Member) -> End:
        """Return a stand-in that has no labels besides the required ones."""
        labels, home = dict(member.labels), self._namespace_labels(member)
        found: list[SelectorUse] = []
        for scope in self._scopes.candidates(home):
            if scope[0] == member.kind and scope[1].matches(home):
                if scope not in self._indexes:
                    self._indexes[scope] = SelectorIndex(lambda use: use.selector.labels, self._uses[scope])
                candidates = self._indexes[scope].candidates(labels)
                found += [use for use in candidates if use.selector.labels.matches(labels)]
        targets = frozenset(use.group for use in found if use.is_target)
        groups = frozenset(use.group for use in found if not use.is_target)
        return End(targets, groups, self._addresses, inside=True, unknown_ports=member.kind != NODE)

    def with_any_labels(self, member: Member) -> End:
        """Return a stand-in whose other labels, and those of an unknown Namespace, may have any value."""
        found: dict[tuple[bool, str], dict[str, ConnectionSet]] = {}
        labels, known = dict(member.labels), self._namespaces.get(member.namespace)
        for scope in self._uses if known is None else self._scopes.candidates(known):
            for role in (SOURCE, DESTINATION) if scope[0] == member.kind else ():
                at_home = self._in_namespace(member, scope[1], role)
                for use in self._uses[scope] if at_home else ():
                    if condition := at_home & _condition(use.selector.labels, labels, role):
                        conditions = found.setdefault((use.is_target, use.group), {})
                        conditions[role] = conditions.get(role, NONE) | condition
        groups: dict[bool, list[PossibleGroup]] = {True: [], False: []}
        for (is_target, name), conditions in sorted(found.items()):
            groups[is_target].append(PossibleGroup(name, conditions[SOURCE], conditions[DESTINATION]))
        return End(
            addresses=self._addresses,
            inside=True,
            unknown_ports=member.kind != NODE,
            possible_targets=tuple(groups[True]),
            possible_groups=tuple(groups[False]),
        )

    def _in_namespace(self, member: Member, selector: Selector, role: str) -> ConnectionSet:
        if member.namespace in self._namespaces:
            return ALL if selector.matches(self._namespaces[member.namespace]) else NONE
        labels = {NAME_LABEL: ANY_VALUE, **dict(member.namespace_labels)}
        if labels[NAME_LABEL] == ANY_VALUE:  # it can have any name except those of the known Namespaces
            selector = Selector(
                Requirement(each.key, "in" if each.positive_values else "notin", self._unknown(each.values))
                if each.key == NAME_LABEL and each.values
                else each
                for each in selector.requirements
            )
        return _condition(selector, labels, f"{role} Namespace")

    def _unknown(self, names: Iterable[str]) -> list[str]:
        return [name for name in names if name not in self._namespaces]


def _condition(selector: Selector, labels: Mapping[str, str], owner: str) -> ConnectionSet:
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

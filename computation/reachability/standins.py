"""Create stand-ins for selectors that match no known object.

Operators create Pods that no manifest shows, so a policy for such Pods must not count as having no effect.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from math import prod
from typing import Final

from apis.labels import EXISTS, Selector
from computation.namespaces import LabelSet
from computation.reachability.members import ANY_VALUE, NODE, Labels, Member, braced
from computation.reachability.peers import PeerSelector
from computation.reachability.sets import TooComplex
from computation.reachability.snapshot import NAME_LABEL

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
    return braced(labels) if name == ANY_VALUE else name


def merge_namespace_labels(members: set[Member]) -> set[Member]:
    """Give each unknown Namespace all the labels that selectors require together with its name."""
    labels: dict[str, dict[str, str]] = {}
    for each in sorted(members):
        labels.setdefault(each.namespace, {}).update(each.namespace_labels)
    return {each._replace(namespace_labels=tuple(sorted(labels[each.namespace].items()))) for each in members}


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
        return [
            (name, () if name in self._namespaces else required)
            for name in known or [namespace_name(required)]
        ]

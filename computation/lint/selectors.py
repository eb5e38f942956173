"""Find selectors and references that match nothing.

Operators, Jobs and other repositories create Pods that are not known. So a selector that matches nothing is
only a note, unless it never can match, or would match after correcting a typo.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from typing import Final

from apis.antrea.externals import ExternalEntity
from apis.antrea.groups import Group
from apis.kubernetes.core import Node, Pod, Service
from apis.labels import EQUALS, EXISTS, Requirement, Selector
from computation.index import LabelIndex
from computation.lint import dns, specs
from computation.lint.findings import POLICY_TYPES, Check, Finding
from computation.lint.references import API_SERVICE
from computation.lint.specs import OF_NAMESPACE
from computation.lint.spelling import Vocabulary
from computation.pods import pod_labels
from computation.reachability.members import ENTITY, NODE, POD
from computation.reachability.peers import PeerSelector, label_text
from computation.reachability.selectors import enforced_policies, uses_of
from computation.reachability.snapshot import NAME_LABEL, Snapshot
from computation.reachability.standins import required_labels

_NAMESPACE: Final = "Namespace"
_HOST_POD: Final = "Pod in the host network"
_KINDS: Final[dict[type, str]] = {Pod: POD, Node: NODE, ExternalEntity: ENTITY}

_Problem = tuple[str, bool]  # the message, and whether it is only a note


def unmatched(snapshot: Snapshot) -> Iterator[Finding]:
    problem_with = cache(_Catalog(snapshot).problem_with)
    for key, value in snapshot.objects.items():
        for path, part in specs.parts(value.spec) if key[0] in (Group, *POLICY_TYPES.values()) else ():
            selector = None if specs.spans_clusters(part) else specs.selector_in(part, key[1])
            if selector and (problem := problem_with(selector)):
                field = path if len(path) > 1 or key[0] is Group else (*path, "podSelector")
                yield Finding(Check.UNMATCHED_SELECTOR, key, field, *problem)
            for missing in specs.references(part, key[1]):
                if missing not in snapshot.objects and missing not in (API_SERVICE, (Service, *dns.SERVICE)):
                    name = f"{missing[0].__name__} {missing[1]}/" if missing[1] else "ClusterGroup "
                    text = f"{name}{missing[2]} is not known: correct the name, or add the object"
                    yield Finding(Check.UNMATCHED_SELECTOR, key, path, text, is_note=missing[0] is Service)


def uses_namespace_labels(snapshot: Snapshot) -> bool:
    return any(
        each.key != NAME_LABEL
        for policy in enforced_policies(snapshot.graph)
        for use in uses_of(snapshot.graph, policy)
        for each in use.selector.namespaces.requirements
    )


@dataclass(eq=False, slots=True)
class _Labeled:
    labels: Mapping[str, str]


class _Catalog:
    """The known label sets of each kind of object, including the labels of their Namespaces."""

    def __init__(self, snapshot: Snapshot) -> None:
        spaces = {dns.NAMESPACE: {NAME_LABEL: dns.NAMESPACE}, **snapshot.namespaces}
        self._all: dict[str, list[_Labeled]] = {kind: [] for kind in (*_KINDS.values(), _HOST_POD)}
        self._all[_NAMESPACE] = list(map(_Labeled, spaces.values()))
        for kind, namespace, labels in _label_sets(snapshot):
            self._all[kind].append(_Labeled({**labels, **specs.namespace_labels(spaces.get(namespace, {}))}))
        self._indexes = {kind: LabelIndex(each) for kind, each in self._all.items()}
        self._vocabulary = cache(self._labels_of)

    def problem_with(self, selector: PeerSelector) -> _Problem | None:
        kind, flat = selector.kind, specs.flattened(selector)
        if not required_labels(flat):
            return f"the selector for {selector} contradicts itself: correct it", False
        spaces = selector.namespaces
        if problem := self._problem(_NAMESPACE, spaces, f"Namespaces with {label_text(spaces)}"):
            return problem
        if selector.labels.is_everything or not (problem := self._problem(kind, flat, str(selector))):
            return None
        if kind == POD and not any(self._matches(POD, flat)):
            if any(self._matches(_HOST_POD, flat)):
                return f"{selector} use the host network, so no Pod selector matches them", True
            if problem[1] and (elsewhere := next(self._matches(POD, selector.labels), None)):
                home = elsewhere.labels[OF_NAMESPACE + NAME_LABEL]
                return f"there are no known {selector}, but there are some in Namespace {home}", True
        return problem

    def _problem(self, kind: str, selector: Selector, described: str) -> _Problem | None:
        hint = ""
        for wanted in selector.requirements:
            rest = [each for each in selector.requirements if each is not wanted]
            choices = [Requirement(wanted.key, EQUALS, [value]) for value in wanted.positive_values or ()]
            for choice in [wanted] if wanted.operator == EXISTS else choices:
                if choice.key.startswith(OF_NAMESPACE) or any(self._matches(kind, Selector([*rest, choice]))):
                    continue
                known = self._vocabulary(kind, Selector(rest), bool(choice.values))
                meant = known.correction(str(choice))
                if meant and meant not in map(str, [*rest, *choices]):
                    return f"{label_text(choice)} matches no {kind}: did you mean {label_text(meant)}?", False
                if choice.values and (nearest := known.nearest(str(choice))):
                    hint = f"; the nearest label is {label_text(nearest)}"
        return None if any(self._matches(kind, selector)) else (f"there are no known {described}{hint}", True)

    def _matches(self, kind: str, selector: Selector) -> Iterator[_Labeled]:
        candidates = self._indexes[kind].candidates(selector)
        return (
            each
            for each in (self._all[kind] if candidates is None else candidates)
            if selector.matches(each.labels)
        )

    def _labels_of(self, kind: str, selector: Selector, with_values: bool) -> Vocabulary:
        return Vocabulary(
            f"{key}={value}" if with_values else key
            for each in self._matches(kind, selector)
            for key, value in each.labels.items()
            if not key.startswith(OF_NAMESPACE)
        )


def _label_sets(snapshot: Snapshot) -> Iterator[tuple[str, str, Mapping[str, str]]]:
    """Yield kinds, Namespaces and labels. A Service's selector is evidence of Pods without a manifest."""
    yield POD, dns.NAMESPACE, dns.LABELS
    on_hosts = [pod.metadata.labels or {} for pod in snapshot.pods.values() if pod.spec.host_network]
    for (kind, namespace, _), value in snapshot.objects.items():
        if kind is Pod:
            labels = pod_labels(value)
            yield _HOST_POD if value.spec.host_network else POD, namespace, labels
        elif kind in _KINDS:
            yield _KINDS[kind], namespace, value.metadata.labels or {}
        elif kind is Service and not snapshot.ip_versions:
            labels = value.spec.selector
            if labels and not any(labels.items() <= each.items() for each in on_hosts):
                yield POD, namespace, labels

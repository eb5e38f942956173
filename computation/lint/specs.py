"""Read the selectors and references of policies and groups as they are written, with their field paths."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from apis.antrea.groups import Group
from apis.kubernetes.clusterpolicies import Subject
from apis.kubernetes.core import Service
from apis.labels import EQUALS, EVERYTHING, LabelSelector, Requirement, Selector, literal_selector
from apis.naming import SERVICE_ACCOUNT_LABEL
from computation.lint.findings import FieldPath
from computation.reachability.members import ENTITY, NODE, POD
from computation.reachability.peers import PeerSelector
from computation.reachability.snapshot import NAME_LABEL, ObjectKey

OF_NAMESPACE: Final = "namespace:"  # prefixes a Namespace's label keys, to keep them apart from a Pod's
_CONTAINERS: Final = frozenset({"ingress", "egress", "from", "to", "appliedTo", "subject", "pods"})
_SELECTED_KINDS: Final = {
    "pod_selector": POD,
    "external_entity_selector": ENTITY,
    "node_selector": NODE,
    "nodes": NODE,
}


def parts(spec: Any, path: FieldPath = ("spec",)) -> Iterator[tuple[FieldPath, Any]]:
    """Yield a spec and its rules, peers and subjects."""
    yield path, spec
    for attribute, name in zip(spec.__struct_fields__, spec.__struct_encode_fields__, strict=True):
        value = getattr(spec, attribute) if name in _CONTAINERS else None
        if isinstance(value, tuple):
            for index, each in enumerate(value):
                yield from parts(each, (*path, name, index))
        elif value is not None:
            yield from parts(value, (*path, name))


def selector_in(part: Any, namespace: str) -> PeerSelector | None:
    """Return the selector of one of the `parts` of an object in ``namespace``, if it has one."""
    if account := getattr(part, "service_account", None):
        labels = Selector([Requirement(SERVICE_ACCOUNT_LABEL, EQUALS, [account.name])])
        return PeerSelector(POD, labels, account.namespace or namespace, EVERYTHING)
    spaces: LabelSelector | None = getattr(
        part, "namespaces" if isinstance(part, Subject) else "namespace_selector", None
    )
    scope = (namespace, EVERYTHING) if spaces is None else ("", literal_selector(spaces))
    for attribute, kind in _SELECTED_KINDS.items():
        if own := getattr(part, attribute, None):
            return PeerSelector(kind, literal_selector(own), *(("", EVERYTHING) if kind == NODE else scope))
    return None if spaces is None else PeerSelector(POD, EVERYTHING, *scope)


def references(part: Any, namespace: str) -> Iterator[ObjectKey]:
    """Yield the groups and the Services of this cluster that one of the `parts` names."""
    for name in filter(None, getattr(part, "child_groups", None) or [getattr(part, "group", "")]):
        yield Group, namespace, name
    single = getattr(part, "service", None) or getattr(part, "service_reference", None)
    for each in filter(None, getattr(part, "to_services", None) or [single]):
        if not spans_clusters(each):
            yield Service, each.namespace or namespace, each.name


def spans_clusters(part: Any) -> bool:
    return getattr(part, "scope", "") == "ClusterSet"


def is_open_ended(part: Any, namespace: str, objects: Mapping[ObjectKey, Any], depth: int = 0) -> bool:
    """Return whether a part may select more than the computed policy shows."""
    if spans_clusters(part) or getattr(getattr(part, "namespaces", None), "same_labels", None):
        return True
    return depth > 2 or any(  # valid groups nest only once
        key not in objects
        or (key[0] is Group and is_open_ended(objects[key].spec, namespace, objects, depth + 1))
        for key in references(part, namespace)
    )


def flattened(selector: PeerSelector) -> Selector:
    """Return one selector for an object's labels together with its `namespace_labels`."""
    by_name = [Requirement(NAME_LABEL, EQUALS, [selector.namespace])] if selector.namespace else []
    scope = [
        Requirement(OF_NAMESPACE + each.key, each.operator, each.values)
        for each in (*selector.namespaces.requirements, *by_name)
    ]
    return Selector([*selector.labels.requirements, *scope])


def namespace_labels(labels: Mapping[str, str]) -> dict[str, str]:
    return {OF_NAMESPACE + key: value for key, value in labels.items()}

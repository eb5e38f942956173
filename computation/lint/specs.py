"""Read the selectors, references, ports and IP blocks of policies and groups, with their field paths."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any, Final

from apis.antrea.groups import Group
from apis.kubernetes.clusterpolicies import Port, Protocol, Subject
from apis.kubernetes.core import Service
from apis.labels import EQUALS, EVERYTHING, LabelSelector, Requirement, Selector, literal_selector
from apis.naming import SERVICE_ACCOUNT_LABEL
from computation.graph import Graph
from computation.lint.findings import SECTIONS, FieldPath
from computation.reachability.members import ENTITY, NODE, POD
from computation.reachability.peers import PeerSelector
from computation.reachability.selectors import enforced_policies, uses_of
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


def field(part: Any, name: str) -> Any:
    """Return a field by its name in manifests, or None if this kind of part has no such field."""
    attribute = _attributes(part.__class__).get(name)
    return attribute and getattr(part, attribute)


@cache
def _attributes(struct: Any) -> dict[str, str]:
    return dict(zip(struct.__struct_encode_fields__, struct.__struct_fields__, strict=True))


def rules(spec: Any) -> Iterator[tuple[FieldPath, Any]]:
    """Yield a policy's rules, except those that its ``policyTypes`` omits."""
    types = getattr(spec, "policy_types", None)
    for name in SECTIONS.values():
        if types is None or name.title() in types:
            for index, rule in enumerate(getattr(spec, name) or ()):
                yield ("spec", name, index), rule


def ports(rule: Any) -> Iterator[tuple[FieldPath, str, int | str | None]]:
    """Yield the path, protocol and port of each entry of a rule that is not a range.

    The port is None for all ports, and the protocol is "" for any.
    """
    for index, entry in enumerate(rule.ports or ()):
        if not isinstance(entry, Port):
            if entry.end_port is None:
                yield ("ports", index, "port"), entry.protocol or "TCP", entry.port
        elif entry.port_number:
            yield ("ports", index, "portNumber", "port"), entry.port_number.protocol, entry.port_number.port
        elif entry.named_port:
            yield ("ports", index, "namedPort"), "", entry.named_port
    for index, entry in enumerate(getattr(rule, "protocols", None) or ()):
        if isinstance(entry, Protocol):
            if entry.destination_named_port:
                yield ("protocols", index, "destinationNamedPort"), "", entry.destination_named_port
            for name in ("tcp", "udp", "sctp"):
                if transport := getattr(entry, name):
                    port = transport.destination_port
                    if not (port and port.range):
                        path = "protocols", index, name, "destinationPort", "number"
                        yield path, name.upper(), port and port.number


def blocks(part: Any) -> Iterator[tuple[FieldPath, str, tuple[str, ...]]]:
    """Yield the path, CIDR and exceptions of each IP block of a peer or of a group's spec."""
    if block := getattr(part, "ip_block", None):
        yield ("ipBlock", "cidr"), block.cidr, block.except_ or ()
    for index, block in enumerate(getattr(part, "ip_blocks", None) or ()):
        yield ("ipBlocks", index, "cidr"), block.cidr, block.except_ or ()
    for index, cidr in enumerate(getattr(part, "networks", None) or ()):
        yield ("networks", index), cidr, ()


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


def is_incomplete(objects: Mapping[ObjectKey, Any], key: ObjectKey, rule: Any) -> bool:
    """Return whether one of a policy's rules, or what it applies to, `is_open_ended`."""
    written = rule, *(getattr(objects[key].spec, "applied_to", None) or ())
    return any(is_open_ended(part, key[1], objects) for each in written for _, part in parts(each))


def specific_groups(graph: Graph) -> set[str]:
    """Return the applied-to and address groups that select particular Pods, rather than whole Namespaces."""
    return {
        use.group
        for policy in enforced_policies(graph)
        for use in uses_of(graph, policy)
        if any(each.positive_values for each in use.selector.labels.requirements)
    }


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

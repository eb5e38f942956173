"""Find what a user should know about changed policies besides the connections that open and close."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from apis.kubernetes.clusterpolicies import ClusterPolicy
from apis.kubernetes.core import Service
from apis.kubernetes.networking import NetworkPolicy
from computation.lint.references import missing_references
from computation.reachability.members import OTHER_NAMESPACE
from computation.reachability.snapshot import NAME_LABEL, ObjectKey, Snapshot

NOTE: Final = "Note"
OUT_OF_SCOPE: Final = "NotCompared"  # the change affects traffic that is not compared
UNCERTAIN: Final = "Uncertain"  # the compared connections depend on missing information

_POLICIES: Final = (NetworkPolicy, AntreaPolicy, ClusterPolicy)


class Finding(msgspec.Struct, frozen=True):
    """A note or warning about an object. ``subject`` is its `title`; ``message`` is a whole sentence."""

    type: str
    subject: str
    namespace: str
    message: str


def title(value: Any) -> str:
    """Return the kind and name of an object."""
    kind = "NetworkPolicy" if isinstance(value, AntreaPolicy) else type(value).__name__
    cluster = isinstance(value, AntreaPolicy | Group) and not value.metadata.namespace
    return f"{'Cluster' if cluster else ''}{kind} {value.metadata.name}"


def findings(before: Snapshot, after: Snapshot, submitted: set[ObjectKey]) -> Iterator[Finding]:
    """Yield notes and warnings about policies and groups that are submitted, change, or select other Pods."""
    pods_before, pods_after = ({p.uid: pods for p, pods in each.applied.items()} for each in (before, after))
    for key, value in (before.objects | after.objects).items():
        if not isinstance(value, (*_POLICIES, Group)):
            continue
        old, new = before.objects.get(key), after.objects.get(key)
        selected = pods_before.get(value.metadata.uid), pods_after.get(value.metadata.uid)
        changed = _enforced_spec(old) != _enforced_spec(new) or selected[0] != selected[1]
        found: list[tuple[str, str]] = []
        if changed:
            found += _limits([_enforced_spec(old), _enforced_spec(new)], key[1], after)
            found += dict.fromkeys(each for one in (before, after) for each in _unknown_same_labels(one, key))
        if isinstance(new, _POLICIES) and (changed or key in submitted):
            found += _without_effect(new, after)
            if not selected[1]:
                found.append(
                    (NOTE, f"selects no Pod in {f'Namespace {key[1]}' if key[1] else 'the cluster'}")
                )
        yield from (Finding(kind, title(value), key[1], f"{title(value)} {text}") for kind, text in found)


def _enforced_spec(value: Any) -> Any:
    return None if value is None or getattr(value.metadata, "staged", False) else value.spec


def _limits(specs: list[Any], namespace: str, after: Snapshot) -> Iterator[tuple[str, str]]:
    found = list(fields(specs))
    groups = {value for name, value in found if name == "group"}
    for _ in range(2):  # the groups, then their children
        keys = [(Group, namespace, name) for name in groups]
        found += fields([after.objects[key].spec for key in keys if key in after.objects])
        groups = {child for name, value in found if name == "childGroups" for child in value}
    unknown = ", ".join(after.undefined_namespaces[:3])
    if unknown and any(uses_namespace_labels(*each) for each in found):
        yield UNCERTAIN, f"selects Namespaces by label: add the Namespace manifests of {unknown}"


def _unknown_same_labels(snapshot: Snapshot, key: ObjectKey) -> Iterator[tuple[str, str]]:
    """Report a ``sameLabels`` peer in a stand-in's Namespace. It is expanded only for known labels."""
    value = snapshot.objects.get(key)
    if not isinstance(value, AntreaPolicy):
        return
    labels = {each for name, some in fields(_enforced_spec(value)) if name == "sameLabels" for each in some}
    policies = (each for each in snapshot.graph.policies() if each.uid == value.metadata.uid)
    homes = (target.selection.scope.namespace for each in policies for target in each.targets)
    for home in filter(None, homes) if labels else ():
        if (
            home.name in snapshot.assumed_namespaces
            and home.name != OTHER_NAMESPACE
            and labels.difference(home.labels or ())
        ):
            yield UNCERTAIN, f"uses sameLabels in the unknown Namespace {home.name}: add its manifest"


def uses_namespace_labels(name: str, value: Any) -> bool:
    if name not in ("namespaceSelector", "namespaces"):
        return False
    keys = [each.get("key") for each in value.get("matchExpressions", ())]
    return bool({*keys, *value.get("matchLabels", ()), *value.get("sameLabels", ())} - {NAME_LABEL})


def _without_effect(policy: Any, after: Snapshot) -> Iterator[tuple[str, str]]:
    if isinstance(policy, NetworkPolicy):
        for name, rules in (("Ingress", policy.spec.ingress), ("Egress", policy.spec.egress)):
            if rules and name not in (policy.spec.policy_types or ()):
                yield NOTE, f"has an {name.lower()} section that does nothing: add {name} to spec.policyTypes"
    elif isinstance(policy, AntreaPolicy):
        lacking = (each for each in missing_references(policy, after) if each.missing[0] is not Service)
        yield from dict.fromkeys((UNCERTAIN, each.problem) for each in lacking)


def fields(spec: Any) -> Iterator[tuple[str, Any]]:
    """Yield the name and value of each field that is set, at any depth."""
    pending = [msgspec.to_builtins(spec)]
    while pending:
        value = pending.pop()
        if isinstance(value, list | tuple):
            pending += value
        elif isinstance(value, dict):
            for name, each in value.items():
                if name != "matchLabels" and (each or each == {}):
                    yield name, each
                    pending.append(each)

"""Review a change to one Namespace for a user who may read only that Namespace.

The inputs are the Namespace's own objects and the cluster-scoped policies, groups and Tiers. Objects of other
Namespaces are never an input, so no draft can reveal anything about them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from typing import Any

from msgspec.structs import replace

from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from apis.antrea.tiers import tier_name
from apis.kubernetes.clusterpolicies import BaselineAdminNetworkPolicy, ClusterPolicy
from apis.kubernetes.core import Namespace, NamespaceMeta, Service, ServiceSpec
from apis.kubernetes.meta import ObjectMeta
from computation.reachability import words
from computation.reachability.explaining import Direction
from computation.reachability.peers import PeerSelector, selector_of
from computation.reachability.snapshot import NAME_LABEL, ObjectKey, Snapshot, key_of
from computation.unions import Union
from computation.whatif.findings import UNCERTAIN, Finding
from computation.whatif.report import Report, report


def review(
    namespace: str, stored: Iterable[Any], drafts: Iterable[Any], deleted: Iterable[ObjectKey]
) -> Report:
    """Compare the stored objects with those after the change. Raises ValueError for a malformed draft."""
    old = {key_of(each): each for each in stored}
    new, submitted = dict(old), set()
    for draft in drafts:
        key = key_of(draft)
        uid = old[key].metadata.uid if key in old else ""
        new[key] = replace(draft, metadata=replace(draft.metadata, uid=uid))
        submitted.add(key)
    for key in deleted:
        new.pop(key, None)
    before, after = (Snapshot(_with_foreign_services(each.values(), namespace)) for each in (old, new))
    for key, error in after.malformed.items():
        if key in submitted:
            raise ValueError(f"{error}: correct it")
    tiers = {
        each.metadata.uid: _tier(each)
        for each in before.objects.values()
        if isinstance(each, AntreaPolicy | ClusterPolicy) and not each.metadata.namespace
    }
    describe = partial(_redacted_reason, tiers)
    found = report(before, after, submitted, describe, namespace)
    found.findings = [each for each in found.findings if each.namespace == namespace]
    found.findings += dict.fromkeys(
        each for state in (before, after) for each in _wide_groups(state, namespace)
    )
    return found


def _with_foreign_services(objects: Iterable[Any], namespace: str) -> Iterator[Any]:
    """Add a placeholder for each Service of another Namespace that a group refers to."""
    for each in objects:
        yield each
        service = each.spec.service_reference if isinstance(each, Group) else None
        if service is not None and service.namespace not in ("", namespace):
            yield Namespace(NamespaceMeta(service.namespace))
            yield Service(
                ObjectMeta(service.name, service.namespace), ServiceSpec({"(Service)": service.name})
            )


def _wide_groups(snapshot: Snapshot, namespace: str) -> Iterator[Finding]:
    """Report appliedTo Groups that would disable their policy by selecting a Pod of another Namespace."""
    for group in (target.selection for policy in snapshot.applied for target in policy.targets):
        if (
            isinstance(group, Union)
            and group.home
            and not all(_is_confined(selector_of(snapshot.graph, part), namespace) for part in group.parts)
        ):
            subject = f"Group {group.name.partition('/')[2]}"
            message = f"{subject} is used in appliedTo and may select Pods of other Namespaces: narrow it"
            yield Finding(UNCERTAIN, subject, namespace, message)


def _is_confined(selector: PeerSelector, namespace: str) -> bool:
    names = (each.positive_values for each in selector.namespaces.requirements if each.key == NAME_LABEL)
    return selector.namespace == namespace or (namespace,) in names


def _tier(policy: AntreaPolicy | ClusterPolicy) -> str:
    if isinstance(policy, AntreaPolicy):
        return tier_name(policy.spec.tier)
    return "Baseline" if isinstance(policy, BaselineAdminNetworkPolicy) else policy.spec.tier or "Admin"


def _redacted_reason(tiers: Mapping[str, str], found: Direction, pod: str) -> str:
    """Return the reason for a verdict, revealing only the name and tier of a cluster-scoped policy."""
    rule = found.decisive
    if rule is None or found.allowed is None or rule.policy.uid not in tiers:
        shows_tie = all(each.policy.uid not in tiers for each in found.tied)
        return words.reason(found if shows_tie else found.with_tied(()), pod)
    verb = "allows" if found.allowed else "denies"
    return f"{rule.policy.type}:{rule.policy.name} in tier {tiers[rule.policy.uid]} {verb} it"

"""Find the Tiers, groups and Services that a policy refers to and that a snapshot lacks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy, AppliedTo, NamespacedName, Peer
from apis.antrea.tiers import Tier, tier_name
from apis.kubernetes.core import Service
from computation.reachability.snapshot import ObjectKey, Snapshot

API_SERVICE: ObjectKey = Service, "default", "kubernetes"  # in every cluster, and it selects no Pod

FieldPath = tuple[str | int, ...]


class Reference(NamedTuple):
    """A missing object. The policy's field at ``path`` names it, or names a group that does."""

    missing: ObjectKey
    path: FieldPath

    @property
    def problem(self) -> str:
        """The end of a sentence that starts with the policy."""
        kind, namespace, name = self.missing
        if kind is Tier:
            return f"is in the unknown Tier {name}: correct spec.tier, or add the Tier"
        if kind is Group:
            return f"refers to the unknown group {name}: correct the name, or add the group"
        return f"refers to the unknown Service {namespace}/{name}: correct the name, or add the Service"


def missing_references(policy: AntreaPolicy, snapshot: Snapshot) -> Iterator[Reference]:
    spec, home = policy.spec, policy.metadata.namespace
    if (Tier, "", tier_name(spec.tier)) not in snapshot.objects:
        yield Reference((Tier, "", spec.tier), ("spec", "tier"))
    peers: list[tuple[FieldPath, tuple[AppliedTo | Peer, ...] | None]] = [
        (("spec", "appliedTo"), spec.applied_to)
    ]
    named: list[tuple[FieldPath, ObjectKey]] = []
    for section, rules in (("ingress", spec.ingress), ("egress", spec.egress)):
        for index, rule in enumerate(rules or ()):
            path = "spec", section, index
            peers += [((*path, "appliedTo"), rule.applied_to), (path, rule.from_ or rule.to)]
            named += ((path, _service(each, home)) for each in rule.to_services or () if not each.scope)
    named += ((path, (Group, home, each.group)) for path, some in peers for each in some or () if each.group)
    for where, key in named:
        yield from (Reference(each, where) for each in _missing(key, snapshot, depth=2))


def _missing(key: ObjectKey, snapshot: Snapshot, depth: int) -> Iterator[ObjectKey]:
    value = snapshot.objects.get(key)
    if value is None and key != API_SERVICE:
        yield key
    elif isinstance(value, Group) and depth:
        inner: list[ObjectKey] = [(Group, key[1], each) for each in value.spec.child_groups or ()]
        inner += [_service(value.spec.service_reference, key[1])] if value.spec.service_reference else []
        for each in inner:
            yield from _missing(each, snapshot, depth - 1)


def _service(name: NamespacedName, home: str) -> ObjectKey:
    return Service, name.namespace or home, name.name

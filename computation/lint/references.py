"""Find the Tiers, groups and Services that a policy refers to and that a snapshot lacks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from apis.antrea.tiers import Tier, tier_name
from apis.kubernetes.core import Service
from computation.lint import specs
from computation.lint.findings import FieldPath
from computation.reachability.snapshot import ObjectKey, Snapshot

API_SERVICE: ObjectKey = Service, "default", "kubernetes"  # in every cluster, and it selects no Pod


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
    if (Tier, "", tier_name(policy.spec.tier)) not in snapshot.objects:
        yield Reference((Tier, "", policy.spec.tier), ("spec", "tier"))
    for path, part in specs.parts(policy.spec):
        if not getattr(part, "service", None):  # a policy for a Service decides nothing between Pods
            missing = _missing(part, policy.metadata.namespace, snapshot, depth=2)
            yield from (Reference(each, path) for each in missing)


def _missing(part: object, namespace: str, snapshot: Snapshot, depth: int) -> Iterator[ObjectKey]:
    for key in specs.references(part, namespace):
        value = snapshot.objects.get(key)
        if value is None and key != API_SERVICE:
            yield key
        elif isinstance(value, Group) and depth:
            yield from _missing(value.spec, namespace, snapshot, depth - 1)

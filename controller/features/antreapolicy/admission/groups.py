"""The validating webhook for ClusterGroups and Groups, and its cache of their nesting."""

from __future__ import annotations

from collections import Counter

import msgspec

from apis.gojson import unmarshal
from apis.gojson.objects import (
    ObjectMeta,
    V1Beta1,
)
from apis.kubernetes.meta import IdentityMeta
from apiserver.admission import ALLOWED, AdmissionRequest, Verdict, refused
from client.resources import Resource
from computation.admission.groups import GroupSpec, group_refusal
from controller.core.informers.inputs import Key
from controller.core.informers.tables import Table
from controller.features.antreapolicy.admission.enforceable import group_error


class ClusterGroup(V1Beta1):
    metadata: ObjectMeta | None = None
    spec: GroupSpec | None = None


class Group(V1Beta1):
    metadata: ObjectMeta | None = None
    spec: GroupSpec | None = None


class _ListedSpec(msgspec.Struct, rename="camel"):
    child_groups: tuple[str, ...] | None = None


class _Listed(msgspec.Struct):
    metadata: IdentityMeta
    spec: _ListedSpec | None = None


class Groups(Table[tuple[str, ...]]):
    """Caches the children and the parent count of each Group or ClusterGroup."""

    def __init__(self, resource: Resource, kind: str) -> None:
        self._parents: Counter[Key] = Counter()
        super().__init__(
            resource, kind, _Listed, lambda group: (group.spec.child_groups or ()) if group.spec else ()
        )

    def changed(self, key: Key, old: tuple[str, ...] | None, new: tuple[str, ...] | None) -> None:
        for child in set(old or ()):
            self._parents[key[0], child] -= 1
            if not self._parents[key[0], child]:
                del self._parents[key[0], child]
        for child in set(new or ()):
            self._parents[key[0], child] += 1

    def children(self, key: Key) -> tuple[str, ...]:
        return self.objects.get(key, ())

    def parents(self, key: Key) -> int:
        return self._parents[key] if self.objects else 0


class GroupRules:
    """Validates either Groups or ClusterGroups."""

    def __init__(self, kind: type[ClusterGroup] | type[Group], groups: Groups) -> None:
        self._struct = kind
        self._kind = kind.__name__
        self._groups = groups

    def __call__(self, request: AdmissionRequest) -> Verdict:
        if request.operation not in ("CREATE", "UPDATE"):
            return ALLOWED
        group = unmarshal(request.object, self._struct) if request.object else self._struct()
        metadata = group.metadata or ObjectMeta()
        namespace = (metadata.namespace or request.namespace) if self._struct is Group else ""
        key = (namespace, metadata.name or "")
        refusal = self.refusal(key, group.spec or GroupSpec()) or group_error(request)
        return refused(refusal) if refusal else ALLOWED

    def refusal(self, key: Key, spec: GroupSpec) -> str | None:
        return group_refusal(self._kind, key, spec, self._groups.children, self._groups.parents)

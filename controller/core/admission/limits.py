"""Reject namespaced policies and Groups that exceed ``namespaceLimits``.

Only growth is rejected: an object that is stored stays enforced, and can be edited, whatever the limits are.
Concurrent writes can overshoot a Namespace's total, so agents do not rely on these limits.
"""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Iterator
from typing import Final, Generic, NamedTuple, TypeVar

import msgspec

from apis.antrea.groups import Group, GroupSpec
from apis.antrea.policies import AntreaPolicy, PolicySpec
from apiserver.admission import AdmissionRequest, Handler, Verdict, refused
from controller.config.limits import SHARED_RESOURCES, NamespaceLimits
from controller.core.admission.footprint import Footprint, GroupSize, Totals, footprint, totals
from controller.core.informers.inputs import Key
from runtime.quota import Usage

PATH: Final = "/validate/networkpolicy"  # for Kubernetes NetworkPolicies

_ENTRIES: Final = "entries (peers, ports and targets)"
_NOUNS: Final = {
    "policy_bytes": "bytes in its spec",
    "policy_rules": "rules",
    "policy_entries": _ENTRIES,
    "rules": "rules",
    "entries": _ENTRIES,
    "baseline_priorities": "rule priorities in one direction of the baseline tier",
    "layer7_rules": "layer 7 rules",
    "fqdn_names": "fqdn names",
}
_KEYS: Final = {field.name: field.encode_name for field in msgspec.structs.fields(NamespaceLimits)}

Spec = TypeVar("Spec")


class _Object(msgspec.Struct, Generic[Spec]):
    spec: Spec | None = None


class _Growth(NamedTuple):
    limit: str  # a field of NamespaceLimits
    before: int
    after: int


class PolicyLimits:
    """Tracks and limits the resources that each Namespace's policies and Groups use.

    Large admission requests run in a thread, so the checks work on copies.
    """

    def __init__(self, limits: NamespaceLimits) -> None:
        self._limits = limits
        self._policies: dict[Key, Footprint] = {}
        self._namespaces: dict[str, Footprint] = {}
        self._groups: dict[str, dict[str, GroupSize]] = {}
        self._totals: dict[str, Totals] = {}  # a cache for the metrics
        for resource in Totals._fields:
            SHARED_RESOURCES.track(resource, functools.partial(self.usage, resource))

    def policy_seen(self, key: Key, policy: AntreaPolicy | None) -> None:
        used = self._namespaces.setdefault(key[0], Footprint())
        old = self._policies.pop(key, Footprint())
        if policy is not None:
            self._policies[key] = footprint(policy.spec)
            used.update(self._policies[key])
        for item, count in old.items():
            used[item] -= count
            if not used[item]:
                del used[item]
        if not used:
            del self._namespaces[key[0]]
        self._totals.pop(key[0], None)

    def group_seen(self, key: Key, group: Group | None) -> None:
        groups = self._groups.setdefault(key[0], {})
        if group is not None:
            groups[key[1]] = GroupSize.of(group.spec)
        else:
            groups.pop(key[1], None)
        if not groups:
            del self._groups[key[0]]
        self._totals.pop(key[0], None)

    def usage(self, resource: str) -> Usage:
        """Return a resource's usage. There is no cluster limit, so the capacity is a Namespace's limit."""
        for namespace in self._namespaces.keys() - self._totals.keys():
            self._totals[namespace] = totals(self._namespaces[namespace], self._groups.get(namespace, {}))
        amounts = [getattr(each, resource) for each in self._totals.values()]
        return Usage(sum(amounts), getattr(self._limits, resource), max(amounts, default=0))

    def guard(self, handler: Handler) -> Handler:
        """Return a handler that checks the limits before it calls ``handler``."""

        def check(request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
            try:
                message = self._exceeded(request) if request.object else ""
            except msgspec.DecodeError:  # ``handler`` and the schema report malformed objects
                message = ""
            return refused(message, 403) if message else handler(request)

        return check

    def _exceeded(self, request: AdmissionRequest) -> str:
        kind = request.kind.kind
        for name, before, after in self._of_group(request) if kind == "Group" else self._of_policy(request):
            limit = getattr(self._limits, name)
            if after > max(limit, before):
                subject = f"Namespace {request.namespace}" if name in Totals._fields else f"the {kind}"
                return (
                    f"{subject} would have {after} {_NOUNS[name]}, and the limit is {limit}: use fewer, or "
                    f"ask the administrator to raise namespaceLimits.{_KEYS[name]} in antrea-controller.conf"
                )
        return ""

    def _of_policy(self, request: AdmissionRequest) -> Iterator[_Growth]:
        """Yield the usage before and after a policy write. Kubernetes policies decode as Antrea ones."""
        old_spec, new_spec = (
            msgspec.json.decode(raw or b"{}", type=_Object[PolicySpec]).spec or PolicySpec()
            for raw in (request.old, request.object)
        )
        yield _size(old_spec, new_spec)
        groups = self._groups.get(request.namespace, {}).copy()
        old, new = footprint(old_spec), footprint(new_spec)
        before, after = totals(old, groups), totals(new, groups)
        yield _Growth("policy_rules", before.rules, after.rules)
        yield _Growth("policy_entries", before.entries, after.entries)
        if request.kind.group == "crd.antrea.io":
            stored = self._policies.get((request.namespace, request.name), Footprint())
            others = self._namespaces.get(request.namespace, Footprint()).copy() - stored
            yield from map(
                _Growth, Totals._fields, totals(others + old, groups), totals(others + new, groups)
            )

    def _of_group(self, request: AdmissionRequest) -> Iterator[_Growth]:
        old_spec, new_spec = (
            msgspec.json.decode(raw or b"{}", type=_Object[GroupSpec]).spec or GroupSpec()
            for raw in (request.old, request.object)
        )
        yield _size(old_spec, new_spec)
        old, new = GroupSize.of(old_spec), GroupSize.of(new_spec)
        yield _Growth("policy_entries", old.entries, new.entries)
        used = self._namespaces.get(request.namespace, Footprint()).copy()
        groups = self._groups.get(request.namespace, {})
        before, after = (totals(used, groups | {request.name: size}) for size in (old, new))
        yield _Growth("entries", before.entries, after.entries)


def _size(old: msgspec.Struct, new: msgspec.Struct) -> _Growth:
    return _Growth("policy_bytes", len(msgspec.json.encode(old)), len(msgspec.json.encode(new)))

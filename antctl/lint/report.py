"""Lint a State, apply the annotations that silence checks, and name each finding's object and location."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from antctl.errors import CommandError
from antctl.repository import merge, references
from antctl.repository.kinds import BY_SOURCE_TYPE, NAMESPACES, PODS
from antctl.repository.state import Key, State
from antctl.repository.unknowns import Hides, listing
from apis.antrea.groups import Group
from apis.antrea.tiers import Tier
from apis.kubernetes.core import Pod, Service
from computation.lint.checks import lint
from computation.lint.context import Context, KnownService
from computation.lint.findings import POLICY_TYPES, Check, Finding
from computation.lint.selectors import uses_namespace_labels
from computation.lint.spelling import closest
from computation.reachability.peers import listed
from computation.reachability.sets import TooComplex
from computation.reachability.snapshot import ObjectKey, key_of
from runtime.locations import Location

ANNOTATION: Final = "policy.antrea.io/lint-ignore"
_SUBJECTS: Final = frozenset({Pod, Service, Group, *POLICY_TYPES.values()})
_POLICY_NAMES: Final = {kind: name for name, kind in BY_SOURCE_TYPE.items()}


class Result(NamedTuple):
    """A finding about a policy, group, Service or workload, with the ``workloads`` that it affects."""

    check: Check
    is_note: bool
    subject: str
    field: str
    location: Location | None
    message: str
    workloads: list[str]


class Report(NamedTuple):
    """``warnings`` say what was not read or not checked."""

    results: list[Result]
    silenced: int
    policies: int
    warnings: list[str]

    @property
    def findings(self) -> int:
        return sum(not each.is_note for each in self.results)


def report(state: State, namespace: str = "") -> Report:
    """Lint all objects, and report on those of one Namespace or of all. Raises CommandError."""
    if namespace and (NAMESPACES, "", namespace) not in state.objects:
        raise CommandError(f"Namespace {namespace} does not exist: correct -n")
    snapshot = state.snapshot()
    keys = {key_of(value): key for key, value in state.objects.items()}
    if tiers := list(references.unresolved(state, snapshot, (Tier,))):  # the order of rules is not known
        raise CommandError(listing(tiers))
    try:
        found = lint(snapshot, _context(state, keys))
    except TooComplex as error:
        raise CommandError(
            f"cannot lint, because {error}: simplify them, or lint fewer with --from"
        ) from None
    own = [key for key in keys if key[0] in _SUBJECTS and namespace in ("", key[1])]
    found += (each for key in own for each in _unknown_checks(key, _ignored(state, keys[key])))
    results: dict[object, Result] = {}
    silenced = set()
    for each in found:
        involved = [keys[key] for key in (each.key, *each.related)]
        if namespace and all(key[1] != namespace for key in involved):
            continue
        subject = _title(state, involved[0])
        identity = subject, each.path, each.message  # the same for all Pods of a workload
        if any(each.check in _ignored(state, key) for key in involved):
            silenced.add(identity)
            continue
        if identity not in results:
            field = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in each.path)[1:]
            location = state.location(involved[0], each.path)
            results[identity] = Result(each.check, each.is_note, subject, field, location, each.message, [])
        results[identity].workloads.extend(_title(state, key) for key in involved[1:] if key[0] is PODS)
    ordered = sorted(
        (each._replace(workloads=sorted(set(each.workloads))) for each in results.values()),
        key=lambda each: (each.is_note, each.location or ("", 0), each.subject, each.field, each.message),
    )
    policies = [snapshot.objects[key] for key in own if key[0] in POLICY_TYPES.values()]
    warnings = list(state.notes)
    inactive = {each.uid for each in snapshot.graph.policies() if each.staged or each.barred_by}
    if count := sum(each.metadata.uid in inactive for each in policies):
        warnings.append(
            f"policies that are staged or not enforced were not compared with the others: {count}"
        )
    if snapshot.undefined_namespaces and uses_namespace_labels(snapshot):
        names = listed(snapshot.undefined_namespaces, ", ")
        warnings.append(f"assumed that Namespaces without a manifest have no labels: {names}")
    if namespace:
        warnings.append(f"only findings that involve Namespace {namespace} are shown")
    return Report(ordered, len(silenced), len(policies), warnings)


def _context(state: State, keys: dict[ObjectKey, Key]) -> Context:
    """Collect the Services and manifests. On a cluster, use the manifests that kubectl has recorded."""
    services, manifests = [], {}
    for key, state_key in keys.items():
        identity = state_key[0].resource, *state_key[1:]
        if key[0] is Service and (routing := state.routing(state_key)):
            spec = state.document(identity).get("spec") or {}
            names = [each.get("name") or "" for each in spec.get("ports") or ()]
            services.append(KnownService(routing, names, spec.get("clusterIP") == "None"))
        elif key[0] in POLICY_TYPES.values():
            if entry := state.entries.get(identity):
                manifests[key] = entry.document
            elif stored := state.document(identity):
                manifests[key] = merge.last_applied(stored)
    unread = frozenset(each.namespace for each in state.unknowns if each.hides is Hides.ANYTHING)
    return Context(services, state.settings.service_ranges, manifests, unread, state.settings.pod_ranges)


def _ignored(state: State, key: Key) -> list[str]:
    return state.annotations(key).get(ANNOTATION, "").replace(",", " ").split()


def _unknown_checks(key: ObjectKey, names: list[str]) -> Iterator[Finding]:
    for name in names:
        if name not in list(Check):
            near = closest(name, Check)
            remedy = f"did you mean {near}?" if near else f"use {', '.join(Check)}"
            text = f"{ANNOTATION} names the unknown check {name!r}: {remedy}"
            yield Finding(Check.UNKNOWN_CHECK, key, ("metadata", "annotations", ANNOTATION), text)


def _title(state: State, key: Key) -> str:
    """Name an object as explain names policies. A Pod is named by its workload."""
    kind, name = state.workload(key) or (_POLICY_NAMES.get(key[0], key[0].name), key[2])
    return f"{kind}:{key[1]}/{name}" if key[1] else f"{kind}:{name}"

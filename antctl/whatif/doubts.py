"""Find what a change edits, and the unknowns that could therefore alter what-if's answer.

An unknown matters if the change touches it. One that stays the same matters only if known objects change.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from antctl.api.session import Session
from antctl.repository import cluster
from antctl.repository.kinds import PODS, TIERS, WORDS
from antctl.repository.manifests import Entry, deployer_of
from antctl.repository.state import Key, State
from antctl.repository.unknowns import Hides, Unknown, subject_of
from computation.reachability.members import OTHER_NAMESPACE
from computation.whatif.report import Report
from computation.whatif.services import Rerouted
from runtime.text import abbreviate

_VERSIONS: Final = ("app.kubernetes.io/version", "helm.sh/chart")  # labels that change with an image
_SERVICES: Final = WORDS["service"]


def between_checkouts(
    present: Sequence[Unknown], incoming: Sequence[Unknown], entries: Sequence[Entry], pruning: bool
) -> tuple[list[Unknown], list[Unknown]]:
    """Return the unknowns that the change adds, edits or removes, and those that it leaves as they are."""
    old, new = ({each.version: each for each in some} for some in (present, incoming))
    changing = [
        each
        for each in incoming
        if each.version not in old and (each.invalid or each.hides is not Hides.NOTHING)
    ]
    unchanged = []
    subjects = {each.subject for each in changing}
    replaced = {subject_of(each.document) for each in entries} if old else set()
    for version, each in old.items():
        if version in new or not (pruning or each.subject in subjects or each.subject in replaced):
            unchanged.append(new.get(version, each)._replace(invalid=False))
        elif each.subject not in subjects and each.hides is not Hides.NOTHING:
            text = f"the change repairs or removes {each.subject}, whose present effect is not known"
            remedy = "leave it out with --exclude, or give what is deployed now to --from"
            changing.append(Unknown(each.subject, text, remedy, source=each.source))
    return changing, unchanged


def orphaned(now: State, entries: Sequence[Entry]) -> Iterator[Unknown]:
    """Yield the objects whose files remain although the change removes the last object that deploys any."""
    if not any(map(deployer_of, entries)):
        for entry in entries:
            if deployer := deployer_of(now.entries.get(entry.identity, entry)):
                subject = subject_of(entry.document)
                remedy = "delete it too, or leave it out of --from and -f if you apply it in another way"
                yield Unknown(subject, f"{subject} was deployed by {deployer}", remedy, source=entry.source)


def against_cluster(
    session: Session, incoming: Sequence[Unknown], namespace: str, replacing: bool
) -> list[Unknown]:
    """Return the unknowns that may change a cluster. It shows the effect of all others."""

    def is_applied(unknown: Unknown) -> bool:
        return not (unknown.invalid or unknown.digest or not unknown.inputs) and all(
            cluster.is_applied(session, each, namespace, replacing=replacing) for each in unknown.inputs
        )

    return [each for each in incoming if (each.invalid or each.hides_objects) and not is_applied(each)]


def edited(now: State, then: State) -> set[Key]:
    """Return the objects that are new, deleted, or different in a way that a hidden policy could notice."""

    def meaning(key: Key, value: Any) -> object:
        if value is None:
            return None
        if key[0].strict or key[0] in (TIERS, _SERVICES):
            return value.spec, getattr(value.metadata, "staged", False)
        labels = {name: each for name, each in (value.metadata.labels or {}).items() if name not in _VERSIONS}
        if key[0] is PODS:
            spec = value.spec
            return labels, spec.declared_ports(), spec.host_network, spec.service_account_name
        return labels, getattr(value, "spec", None), getattr(value, "status", None)

    pairs = ((key, now.objects.get(key), then.objects.get(key)) for key in now.objects | then.objects)
    return {key for key, old, new in pairs if old is not new and meaning(key, old) != meaning(key, new)}


def rerouted(now: State, then: State) -> list[Rerouted]:
    """Return the present Services that the change deletes, or leads to other Pods or ports."""
    keys = (
        key for key in now.objects if key[0] is _SERVICES and (key in then.sources or key not in then.objects)
    )
    found = []
    for key in keys:
        if old := now.routing(key):
            new = then.routing(key) or old._replace(routes=())
            if (old.selector, set(old.routes)) != (new.selector, set(new.routes)):
                found.append((old, new))
    return found


def for_team(then: State, services: Sequence[Rerouted]) -> Iterator[Unknown]:
    """Yield what the controller's review of one Namespace does not compare."""
    for _, new in services:
        key = _SERVICES, *new.key
        text = (
            f"{then.location(key, ['spec']) or 'the change'}: Service {key[2]} leads to other Pods or ports"
        )
        yield Unknown(
            then.subject(key), text, "check its clients with `antctl explain`, then add --exclude Service"
        )


def affecting(unchanged: Sequence[Unknown], is_edited: bool, found: Report) -> list[Unknown]:
    """Return the unchanged unknowns that matter.

    Hidden policies may decide any edited connection. Hidden Pods are compared through a stand-in, so they
    matter only if an entry has that stand-in.
    """
    names = {name for each in found.changes for name in (*each.sources, *each.destinations)}
    affected = {name.removesuffix("/{}") for name in names if name.endswith("/{}")} - {OTHER_NAMESPACE}

    def matters(unknown: Unknown) -> bool:
        if unknown.hides is Hides.PODS:
            return unknown.namespace in affected if unknown.namespace else bool(affected)
        return unknown.hides is Hides.ANYTHING and is_edited

    return list(filter(matters, unchanged))


def unaffected(unknowns: Sequence[Unknown], reported: Sequence[Unknown]) -> Iterator[str]:
    """Yield a note on the unknowns that do not matter, with the invalid ones first."""
    ordered = sorted(unknowns, key=lambda each: not each.invalid)
    subjects = dict.fromkeys(each.subject for each in ordered if each.hides is not Hides.CHANGES)
    for each in reported:
        subjects.pop(each.subject, None)
    if subjects:
        yield f"not understood, but not affected by the change: {abbreviate(list(subjects), 3)}"

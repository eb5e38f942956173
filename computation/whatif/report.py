"""Compare two snapshots. The JSON form of the result is also the status of a LocalChangeReview."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from computation.reachability import words
from computation.reachability.building import NO_HINTS, Hints, Options, build
from computation.reachability.comparing import MAY_OPEN, OPENS
from computation.reachability.members import ENTITY, POD, SERVICE, in_words
from computation.reachability.model import Model
from computation.reachability.peers import PeerSelector
from computation.reachability.selectors import enforced_policies, uses_of
from computation.reachability.sets import TooComplex
from computation.reachability.snapshot import ObjectKey, Snapshot
from computation.whatif.changes import OUTSIDE, Change, Describe
from computation.whatif.findings import NOTE, OUT_OF_SCOPE, Finding, findings
from computation.whatif.listing import Listing
from computation.whatif.outside import with_outside
from computation.whatif.services import Rerouted, rerouting

__all__ = ["OUTSIDE", "Change", "Describe", "Report", "report"]

MAX_FUTURE_SELECTORS: Final = 100  # changed ones; the check for future Pods gives only a note

_HIDDEN_CONDITION: Final = "a further condition of a rule holds"
_UNCHECKED: Final = (
    "the rules change, which can matter to future Pods that have other labels than the known ones"
)
_REMOTE_PODS: Final = (
    "rules for Pods of other clusters change, and Pods that match several of their selectors are not compared"
)


class Report(msgspec.Struct):
    changes: list[Change]
    pods: int
    findings: list[Finding]


def report(
    before: Snapshot,
    after: Snapshot,
    submitted: set[ObjectKey],
    describe: Describe = words.reason,
    namespace: str = "",
    hints: Hints = NO_HINTS,
    services: Sequence[Rerouted] = (),
) -> Report:
    """Report every connection that opens or closes. Raises TooComplex.

    With ``namespace``, the snapshots hold only that Namespace, and the reader may not see cluster policies.
    ``services`` are those whose selector or ports change.
    """
    snapshots = before, after
    selectors = [each.pods for both in services for each in both if each.selector]
    hints = hints._replace(backends=selectors)
    models = build(snapshots, Options(namespace=namespace), hints)
    remarks = list(findings(before, after, submitted))  # after `build`, which adds the stand-ins' Namespaces
    changes = [*_changes(snapshots, models, describe, namespace), *rerouting(snapshots, models, services)]
    if not changes and (services or before.objects != after.objects):
        # Listing every combination of unknown labels would bury the other changes, but "no change" must
        # hold for all of them.
        models = build(snapshots, Options(any_labels=True, ipv6=True, namespace=namespace), hints)
        changes = [*_changes(snapshots, models, describe, namespace), *rerouting(snapshots, models, services)]
        remarks += () if changes else _caveats(snapshots, models, namespace)
    return Report(changes, len(before.pods.keys() | after.pods.keys()), remarks)


def _changes(
    snapshots: Sequence[Snapshot], models: Sequence[Model], describe: Describe, namespace: str
) -> list[Change]:
    listing, classes = Listing(snapshots, models, describe), models[0].classes
    if not namespace:
        return listing.changes((1 << len(classes)) - 1)
    inside = sum(
        1 << index
        for index, (member, *_) in enumerate(classes)
        if member.namespace == namespace and member.kind in (POD, ENTITY)
    )
    unique = {}
    for change in listing.changes(inside):
        change.condition = change.condition and _HIDDEN_CONDITION
        unique[repr(change)] = change
    return [*unique.values(), *with_outside(snapshots, models, inside, describe)]


def _caveats(snapshots: Sequence[Snapshot], models: Sequence[Model], namespace: str) -> Iterator[Finding]:
    """Yield what an empty difference does not cover."""
    old, new = (set(each.state.all_rules()) for each in models)
    if any(rule.identities for rule in old ^ new):
        yield Finding(OUT_OF_SCOPE, "", namespace, _REMOTE_PODS)
    groups = {name for rule in old ^ new for name in (*rule.targets, *rule.groups)}
    old_uses, new_uses = (
        {use[:2] for policy in enforced_policies(each.graph) for use in uses_of(each.graph, policy)}
        for each in snapshots
    )
    changed = old_uses ^ new_uses | {use for use in new_uses if use[1] in groups}
    selectors = list({selector for selector, _ in changed if selector.kind != SERVICE})
    if selectors and (text := _UNCHECKED if namespace else _for_future_pods(snapshots, selectors)):
        yield Finding(NOTE, "", namespace, text)


def _for_future_pods(snapshots: Sequence[Snapshot], selectors: Sequence[PeerSelector]) -> str:
    """Describe one change that more Pods with the selectors' labels would see, if there is any."""
    if len(selectors) > MAX_FUTURE_SELECTORS:
        return _UNCHECKED
    try:
        for any_labels in (False, True):
            models = build(snapshots, Options(selectors, any_labels, unknown_namespaces=True))
            for each in _changes(snapshots, models, words.reason, ""):
                verb = "opens" if each.change in (OPENS, MAY_OPEN) else "closes"
                condition = each.condition and f" if {each.condition}"
                ends = (in_words(names[0], one=True) for names in (each.sources, each.destinations))
                example = " → ".join(ends) + condition
                return f"for future Pods, the change {verb} connections such as {example}"
    except TooComplex:
        return _UNCHECKED
    return ""

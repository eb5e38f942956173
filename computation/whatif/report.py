"""Compare two snapshots. The JSON form of the result is also the status of a LocalChangeReview."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from computation.reachability import words
from computation.reachability.building import NO_HINTS, Hints, Options, build
from computation.reachability.members import ENTITY, POD, SERVICE
from computation.reachability.model import Model
from computation.reachability.rules import Rule
from computation.reachability.selectors import enforced_policies, uses_of
from computation.reachability.sets import TooComplex
from computation.reachability.snapshot import ObjectKey, Snapshot
from computation.whatif.changes import OUTSIDE, Change, Describe
from computation.whatif.findings import NOTE, OUT_OF_SCOPE, Finding, findings
from computation.whatif.listing import Listing
from computation.whatif.outside import with_outside
from computation.whatif.services import Rerouted, rerouting

__all__ = ["OUTSIDE", "Change", "Describe", "Report", "report"]

MAX_FUTURE_SELECTORS: Final = 100  # changed ones

_HIDDEN_CONDITION: Final = "a further condition of a rule holds"
_FUTURE_PODS: Final = "only future Pods are affected: those with other labels than the known ones"
_UNCHECKED: Final = "too many selectors change to compare them for Pods with other labels than the known ones"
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
        if not changes:
            old, new = (set(each.state.all_rules()) for each in models)
            if any(rule.identities for rule in old ^ new):
                remarks.append(Finding(OUT_OF_SCOPE, "", namespace, _REMOTE_PODS))
            try:
                changes = _for_future_pods(snapshots, old ^ new, describe, namespace, hints)
            except TooComplex:
                remarks.append(Finding(OUT_OF_SCOPE, "", namespace, _UNCHECKED))
            if changes:
                remarks.append(Finding(NOTE, "", namespace, _FUTURE_PODS))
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


def _for_future_pods(
    snapshots: Sequence[Snapshot], rules: set[Rule], describe: Describe, namespace: str, hints: Hints
) -> list[Change]:
    """Compare with stand-ins for the changed selectors, although known Pods match them. Raises TooComplex.

    ``rules`` are those that only one of the snapshots has.
    """
    groups = {name for rule in rules for name in (*rule.targets, *rule.groups)}
    old_uses, new_uses = (
        {use[:2] for policy in enforced_policies(each.graph) for use in uses_of(each.graph, policy)}
        for each in snapshots
    )
    changed = old_uses ^ new_uses | {use for use in new_uses if use[1] in groups}
    selectors = list({selector for selector, _ in changed if selector.kind != SERVICE})
    if len(selectors) > MAX_FUTURE_SELECTORS:
        raise TooComplex(_UNCHECKED)
    for any_labels in (False, True) if selectors else ():
        options = Options(selectors, any_labels, namespace=namespace, unknown_namespaces=True)
        models = build(snapshots, options, hints)
        if changes := _changes(snapshots, models, describe, namespace):
            return changes
    return []

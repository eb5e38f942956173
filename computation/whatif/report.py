"""Compare two snapshots. The JSON form of the result is also the status of a LocalChangeReview."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from computation.reachability import words
from computation.reachability.building import Options, build
from computation.reachability.members import ENTITY, POD
from computation.reachability.model import Model
from computation.whatif.changes import OUTSIDE, Change, Describe
from computation.whatif.findings import NOTE, OUT_OF_SCOPE, Finding, findings
from computation.whatif.listing import Listing
from computation.whatif.outside import with_outside
from computation.whatif.snapshot import ObjectKey, Snapshot

__all__ = ["OUTSIDE", "Change", "Describe", "Report", "report"]

_HIDDEN_CONDITION: Final = "a further condition of a rule holds"
_LATER_PODS: Final = (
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
) -> Report:
    """Report every connection that opens or closes. Raises TooComplex.

    With ``namespace``, the snapshots hold only that Namespace, and the reader may not see cluster policies.
    """
    snapshots = before, after
    remarks = list(findings(before, after, submitted))
    old, new = models = build(snapshots, Options(namespace=namespace))
    changes = _changes(snapshots, models, describe, namespace)
    if not changes and before.objects != after.objects:
        # Listing every combination of unknown labels would bury the other changes, but "no change" must
        # hold for all of them.
        models = build(snapshots, Options(any_labels=True, ipv6=True, namespace=namespace))
        changes = _changes(snapshots, models, describe, namespace)
        remarks += () if changes else _caveats(old, new, namespace)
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


def _caveats(before: Model, after: Model, namespace: str) -> Iterator[Finding]:
    """Yield what an empty difference does not cover."""
    old, new = set(before.state.all_rules()), set(after.state.all_rules())
    if old != new:
        yield Finding(NOTE, "", namespace, _LATER_PODS)
    if any(rule.identities for rule in old ^ new):
        yield Finding(OUT_OF_SCOPE, "", namespace, _REMOTE_PODS)

"""Object deletion: immediately, after a grace period, or when the last finalizer is removed."""

from __future__ import annotations

import datetime

from apiserver.documents.kind import Kind, clone
from apiserver.documents.metadata import FOREGROUND, ORPHAN
from apiserver.documents.refusals import check_uid, check_version
from apiserver.resources import Object
from runtime import clock


def check_preconditions(kind: Kind, name: str, old: Object, version: int, options: Object) -> None:
    """Raise Conflict if the UID or resourceVersion precondition fails."""
    wanted = options.get("preconditions") or {}
    check_uid(kind, name, wanted.get("uid"), old)
    check_version(kind, name, wanted.get("resourceVersion"), version)


def begun(kind: Kind, old: Object, options: Object) -> Object | None:
    """Return a copy of the object marked for deletion, or None if it can be removed immediately."""
    new: Object = clone(old)
    metadata = new["metadata"]
    _set_propagation(metadata, options)
    grace = max(0, kind.grace_seconds(old, options.get("gracePeriodSeconds")))
    if not grace and not metadata.get("finalizers") and kind.may_vanish(new):
        return None
    deleting = bool(metadata.get("deletionTimestamp"))
    if not deleting or grace < metadata.get("deletionGracePeriodSeconds", 0):
        until = clock.now() + datetime.timedelta(seconds=grace)
        metadata["deletionTimestamp"] = clock.stamp(until)
        metadata["deletionGracePeriodSeconds"] = grace
    if not deleting and metadata.get("generation"):
        metadata["generation"] += 1
    kind.mark_deleted(new)
    return new


def finished(kind: Kind, obj: Object) -> bool:
    """Return whether an object marked for deletion can now be removed from storage."""
    metadata = obj["metadata"]
    if not metadata.get("deletionTimestamp") or metadata.get("finalizers"):
        return False
    return not metadata.get("deletionGracePeriodSeconds") and kind.may_vanish(obj)


def _set_propagation(metadata: Object, options: Object) -> None:
    """Record the propagation policy as a finalizer for the garbage collector."""
    policy = options.get("propagationPolicy")
    if policy is None and options.get("orphanDependents") is not None:
        policy = "Orphan" if options["orphanDependents"] else "Background"
    if policy is None:
        return
    finalizers = [f for f in metadata.get("finalizers", ()) if f not in (ORPHAN, FOREGROUND)]
    if policy == "Orphan":
        finalizers.append(ORPHAN)
    elif policy == "Foreground":
        finalizers.append(FOREGROUND)
    metadata["finalizers"] = finalizers
    if not finalizers:
        del metadata["finalizers"]

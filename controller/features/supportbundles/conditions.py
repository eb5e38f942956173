"""Pure functions that build a SupportBundleCollection's status, as in Antrea v2.7."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from apis.antrea.supportbundles import CollectionStatus
from controller.core.status.writer import condition

CONFLICT = (
    "another SupportBundleCollection is processing on Nodes or on ExternalNodes in the same namespace, "
    "retry in 10s"
)
SILENT = "nothing was heard of it before the collection expired"


class Report(NamedTuple):
    """One node's collection result."""

    completed: bool
    error: str = ""
    stamp: int = 0  # see controller.core.replicas.replication


def waiting(reason: str, message: str) -> CollectionStatus:
    """Return the status of a collection that cannot start yet."""
    return CollectionStatus(
        conditions=(
            condition("Started", False, reason, message),
            condition("BundleCollected", False),
            condition("CollectionFailure", False),
            condition("Completed", False),
        )
    )


def expired_before_start() -> CollectionStatus:
    """Return the status of a collection that expired before it started."""
    return CollectionStatus(
        conditions=(
            condition("Started", False, "Expired"),
            condition("BundleCollected", False),
            condition("CollectionFailure", True, "Expired"),
            condition("Completed", True),
        )
    )


def progress(span: frozenset[str], reports: Mapping[str, Report], expired: bool) -> CollectionStatus:
    """Return a started collection's status. If ``expired``, nodes without a report count as failed."""
    collected, failed = 0, dict[str, list[str]]()
    for node in sorted(span):
        report = reports.get(node)
        if report is None and not expired:
            continue
        if report is not None and report.completed:
            collected += 1
        else:
            reason = SILENT if report is None else report.error or "unknown error"
            failed.setdefault(reason, []).append(node)
    failures = sum(map(len, failed.values()))
    reasons = ", ".join(f'"{reason}":[{", ".join(nodes)}]' for reason, nodes in sorted(failed.items()))
    failure = (
        condition("CollectionFailure", True, "InternalError", f"Failed Agent count: {failures}, {reasons}")
        if failed
        else condition("CollectionFailure", False)
    )
    return CollectionStatus(
        collected,
        len(span),
        (
            condition("Started", True),
            condition("BundleCollected", collected > 0),
            failure,
            condition("Completed", collected + failures == len(span)),
        ),
    )

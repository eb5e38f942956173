"""Build status conditions."""

from __future__ import annotations

from collections.abc import Iterable

from multicluster.store import Document
from runtime.clock import stamp

MAX_MESSAGE = 2048


def condition(type_: str, holds: bool | None, reason: str = "", message: str = "") -> Document:
    status = "Unknown" if holds is None else str(holds)
    fields = {"type": type_, "status": status, "reason": reason, "message": message[:MAX_MESSAGE]}
    return {key: value for key, value in fields.items() if value}


def with_times(old_status: Document | None, conditions: Iterable[Document]) -> list[Document]:
    """Add lastTransitionTime. A condition whose status is the same in ``old_status`` keeps its time."""
    old = (old_status or {}).get("conditions") or ()
    times = {(each.get("type"), each.get("status")): each.get("lastTransitionTime") for each in old}
    return [
        {**each, "lastTransitionTime": times.get((each["type"], each["status"])) or stamp()}
        for each in conditions
    ]


def cluster_status(old_status: Document | None, cluster_id: str, *conditions: Document) -> Document:
    """Build an entry of status.clusterStatuses."""
    entries = (old_status or {}).get("clusterStatuses") or ()
    old = next((each for each in entries if each.get("clusterID") == cluster_id), None)
    return {"clusterID": cluster_id, "conditions": with_times(old, conditions)}

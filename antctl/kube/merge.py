"""Merge a new version of a workload into the one that the user may have edited.

Unlike ``kubectl apply``, this keeps an edit of a field that the manifest sets, until the manifest changes it.
"""

from __future__ import annotations

from typing import Any

_ABSENT: Any = object()


def merge(previous: Any, new: Any, live: Any) -> Any:
    """Return ``live`` with the changes from ``previous`` to ``new``. The result may share parts with both."""
    if previous == new:
        return live
    if isinstance(new, dict) and isinstance(live, dict):
        previous = previous if isinstance(previous, dict) else {}
        merged = {
            key: merge(*(side.get(key, _ABSENT) for side in (previous, new, live))) for key in new | live
        }
        return {key: value for key, value in merged.items() if value is not _ABSENT}
    if (new_items := _by_name(new)) and (live_items := _by_name(live)):
        return list(merge(_by_name(previous), new_items, live_items).values())
    return new


def _by_name(items: Any) -> dict[str, Any]:
    """Index containers, variables, ports, volumes or mounts. Other lists yield nothing and are atomic."""
    if not isinstance(items, list) or not all(isinstance(each, dict) and "name" in each for each in items):
        return {}
    return {each.get("mountPath", each["name"]): each for each in items}

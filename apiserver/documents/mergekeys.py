"""List merge strategies: by key, as a set of scalars, or atomic.

Built-in kinds use their field table (``patchStrategy`` and ``patchMergeKey`` in Kubernetes' Go types); a few
missing kinds are added here. Any other list is atomic: a patch replaces it.
"""

from __future__ import annotations

from apis.meta.builtin_schema import list_strategy

SET = ""
"""The merge key that marks a list of scalars as a set."""

_EVERY_KIND: dict[tuple[str, ...], str] = {
    ("metadata", "finalizers"): SET,
    ("metadata", "ownerReferences"): "uid",
}
_KINDS: dict[str, dict[tuple[str, ...], str]] = {
    "MutatingWebhookConfiguration": {("webhooks",): "name"},
    "ValidatingWebhookConfiguration": {("webhooks",): "name"},
    "APIService": {("status", "conditions"): "type"},
}


def merge_key(kind: str, path: tuple[str, ...]) -> str | None:
    """Return the merge key of the list at a field path: a field name, SET, or None for an atomic list."""
    for table in (_EVERY_KIND, list_strategy(kind), _KINDS.get(kind, {})):
        if path in table:
            return table[path]
    return None

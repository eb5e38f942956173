"""Build a policy's Staged condition from its enforcement annotation."""

from __future__ import annotations

from apis.kubernetes.enforcement import ANNOTATION, PolicyMeta
from apis.kubernetes.meta import Condition
from controller.core.status.writer import condition


def staged(meta: PolicyMeta) -> Condition | None:
    if meta.staged:
        text = f"Counted and logged, not enforced. To enforce it, remove the annotation {ANNOTATION}"
        return condition("Staged", True, "Audit", text)
    if meta.misspelling:
        return condition("Staged", False, "InvalidAnnotation", f"Enforced, because {meta.misspelling}")
    return None

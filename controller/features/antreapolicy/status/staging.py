"""Build the conditions that report a policy's annotations."""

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


def invalid_open_connections(meta: PolicyMeta) -> Condition | None:
    if problem := meta.open_connections_misspelling:
        text = f"Ends open connections when enforced, because {problem}"
        return condition("EndsConnections", True, "InvalidAnnotation", text)
    return None

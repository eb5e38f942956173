"""Render health findings for an Info object or a Lease."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import msgspec

from apis.antrea.health import ANNOTATION, MAX_FINDINGS, MAX_NODES, Finding, Report, precedence, shortened
from runtime import health, version


def current() -> list[Finding]:
    """Return the findings of this process in their published form, failures first."""
    published = [
        Finding(
            each.component,
            "failure" if each.severity is health.Severity.FAILURE else "warning",
            shortened(each.cause),
            shortened(each.remedy),
            each.nodes[:MAX_NODES],
        )
        for each in health.findings()
    ]
    return sorted(published, key=precedence)


def annotation(findings: Sequence[Finding], holder: str = "") -> dict[str, str]:
    """Return the annotation that reports ``findings``. On a Lease, ``holder`` is the writer's identity."""
    listed = tuple(sorted(findings, key=precedence)[:MAX_FINDINGS])
    report = Report(version.FULL, listed, len(findings) - len(listed), holder)
    return {ANNOTATION: msgspec.json.encode(report).decode()}


def healthy(findings: Iterable[Finding]) -> dict[str, str]:
    """Return the state of AgentHealthy or ControllerHealthy. Faults elsewhere leave it true."""
    own = [each for each in findings if each.severity == "failure" and not (each.nodes or each.replica)]
    if not own:
        return {"status": "True"}
    message = shortened(" ".join(each.cause for each in own))
    return {"status": "False", "reason": "ComponentFailing", "message": message}

"""Warn users who write a kind that is validated and stored but not implemented (see ``Feature.built``)."""

from __future__ import annotations

from collections.abc import Awaitable
from dataclasses import replace

from apiserver.admission import AdmissionRequest, Handler, Verdict


def remark(kind: str) -> str:
    return f"this version of antrea-py stores the {kind} and does nothing more with it"


def unbuilt(handler: Handler) -> Handler:
    """Wrap an admission handler to warn, on each allowed create or update, that the kind has no effect."""

    def with_warning(verdict: Verdict, kind: str) -> Verdict:
        return replace(verdict, warnings=[*verdict.warnings, remark(kind)]) if verdict.allowed else verdict

    async def with_warning_later(verdict: Awaitable[Verdict], kind: str) -> Verdict:
        return with_warning(await verdict, kind)

    def check(request: AdmissionRequest) -> Verdict | Awaitable[Verdict]:
        verdict = handler(request)
        if request.operation not in ("CREATE", "UPDATE"):
            return verdict
        kind = request.kind.kind
        return (
            with_warning(verdict, kind) if isinstance(verdict, Verdict) else with_warning_later(verdict, kind)
        )

    return check

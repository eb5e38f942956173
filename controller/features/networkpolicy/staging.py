"""Validate the annotations that stage a policy of any kind, or make it end open connections."""

from __future__ import annotations

from typing import Final

import msgspec

from apis.gojson import GoStruct, unmarshal
from apis.kubernetes.enforcement import PolicyAnnotations, PolicyMeta
from apiserver.admission import ALLOWED, AdmissionRequest, Verdict, refused

PATH: Final = "/validate/enforcement"


class ObjectMeta(GoStruct):
    annotations: dict[str, str] | None = None


class Policy(GoStruct):
    metadata: ObjectMeta | None = None


def validate(request: AdmissionRequest) -> Verdict:
    """Reject a misspelled annotation value, or only warn if it was already stored."""
    problems = _misspellings(request.object)
    if not problems:
        return ALLOWED
    stored = _misspellings(request.old)
    added = [problem for problem in problems if problem not in stored]
    return refused("; ".join(added)) if added else Verdict(True, warnings=problems)


def _misspellings(policy: msgspec.Raw | None) -> list[str]:
    if policy is None:
        return []
    annotations = (unmarshal(policy, Policy).metadata or ObjectMeta()).annotations or {}
    return PolicyMeta(annotations=msgspec.convert(annotations, PolicyAnnotations)).misspellings

"""Validate the annotation that marks a policy of any kind as staged (logged but not enforced)."""

from __future__ import annotations

from typing import Final

import msgspec

from apis.gojson import GoStruct, unmarshal
from apis.kubernetes.enforcement import ANNOTATION, PolicyAnnotations, PolicyMeta
from apiserver.admission import ALLOWED, AdmissionRequest, Verdict, refused

PATH: Final = "/validate/enforcement"


class ObjectMeta(GoStruct):
    annotations: dict[str, str] | None = None


class Policy(GoStruct):
    metadata: ObjectMeta | None = None


def validate(request: AdmissionRequest) -> Verdict:
    """Reject a misspelled annotation value, or only warn if it was already stored."""
    problem = _misspelling(request.object)
    if not problem:
        return ALLOWED
    return Verdict(True, warnings=[problem]) if problem == _misspelling(request.old) else refused(problem)


def _misspelling(policy: msgspec.Raw | None) -> str:
    if policy is None:
        return ""
    annotations = (unmarshal(policy, Policy).metadata or ObjectMeta()).annotations or {}
    return PolicyMeta(annotations=PolicyAnnotations(annotations.get(ANNOTATION))).misspelling

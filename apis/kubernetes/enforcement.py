"""The annotation that stages a policy of any kind: it is computed, counted and logged, and not enforced."""

from __future__ import annotations

from typing import Final

import msgspec

from apis.kubernetes.meta import ObjectMeta

ANNOTATION: Final = "policy.antrea.io/enforcement"
AUDIT: Final = "audit"
ENFORCE: Final = "enforce"


class PolicyAnnotations(msgspec.Struct, gc=False, omit_defaults=True):
    enforcement: str | None = msgspec.field(default=None, name=ANNOTATION)


class PolicyMeta(ObjectMeta):
    annotations: PolicyAnnotations | None = None

    @property
    def staged(self) -> bool:
        return self.annotations is not None and self.annotations.enforcement == AUDIT

    @property
    def misspelling(self) -> str:
        """An error message for an invalid annotation value, or "". Such a policy is enforced, to
        fail closed.
        """
        value = self.annotations.enforcement if self.annotations is not None else None
        if value is None or value in (AUDIT, ENFORCE):
            return ""
        return (
            f"the annotation {ANNOTATION} is {value[:40]!r}: "
            f"set it to {AUDIT!r} to stage the policy, or to {ENFORCE!r}"
        )
